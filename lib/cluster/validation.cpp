#include "cluster/validation.hpp"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <lifering/detail/config.hpp>

#include "net/dns/seed.hpp"
#include "ring/claims.hpp"
#include "swim/values/message.hpp"
#include "wire/encryption/cipher.hpp"
#include "wire/encryption/vouchers.hpp"

namespace lifering::cluster_detail {
namespace {

/// An upper bound of the largest datagram that a member with this record must be able to send.
std::size_t datagram_needed(const options& given, swim::record_fields record) {
  record.address = endpoint::v4({10, 0, 0, 1}, 1);
  swim::packet alive;
  alive.from.name = given.name;
  alive.updates.emplace_back().subject = swim::make_record(record);
  // The following packets also contain the name of a peer, so the longest possible name is assumed.
  const std::string longest(swim::name_max, ' ');
  swim::packet request;
  request.from.name = given.name;
  request.body = swim::ping_request{0, longest, 0, {}, 0};
  swim::packet accusation;
  accusation.from.name = given.name;
  swim::update& suspicion = accusation.updates.emplace_back();
  suspicion.kind = swim::update_kind::suspect;
  suspicion.name = longest;
  suspicion.accuser = given.name;
  suspicion.epoch = suspicion.accuser_epoch = suspicion.incarnation = ~std::uint64_t{0};
  swim::packet leave;
  leave.from.name = given.name;
  leave.body = swim::ping{0, longest, ~std::uint64_t{0}};
  leave.updates.push_back(suspicion);
  leave.updates.back().kind = swim::update_kind::left;
  leave.updates.back().name = given.name;
  leave.updates.back().accuser.clear();
  constexpr std::size_t envelope_max = 32;  // The header of a datagram, without the cluster id.
  const std::size_t encryption =
      given.keys ? wire::encryption_overhead + wire::vouchers_size_max : 0;
  return std::max({swim::size_bound(alive), swim::size_bound(request), swim::size_bound(accusation),
                   swim::size_bound(leave)}) +
         given.cluster.size() + envelope_max + encryption;
}

std::optional<problem> check_own_claims(const options& given, const swim::record_fields& record) {
  for (const auto& [ring, claims] : record.claims) {
    if (ring.size() > swim::service_max)
      return too_long(errc::invalid_claim, "name of the ring", ring.size(), swim::service_max);
    // The placement of a service ring depends on its members, so we assume the most permissive one.
    const auto placement = ring.empty() ? given.placement : placement_options::slots(22);
    if (auto found = ring_detail::check_claims(placement, {.name = given.name, .claims = claims}))
      return found;
  }
  const std::size_t size = swim::encoded_claims_size(record.claims);
  if (size <= swim::claims_max) return std::nullopt;
  return too_long(errc::too_many_claims, "list of pins and claims", size, swim::claims_max);
}

}  // namespace

std::string library_version() {
  return std::to_string(LIFERING_VERSION_MAJOR) + '.' + std::to_string(LIFERING_VERSION_MINOR) +
         '.' + std::to_string(LIFERING_VERSION_PATCH);
}

swim::record_fields initial_record(const options& given) {
  swim::record_fields record;
  record.name = given.name;
  record.phase = given.phase;
  record.address = endpoint::parse(given.bind, net::default_port).value_or(endpoint{});
  record.weight = given.weight;
  record.zone = given.zone;
  record.service = given.service;
  record.services = given.services;
  record.metadata = given.metadata;
  record.version = library_version();
  for (const pinned_key& pin : given.pins)
    record.claims[pin.ring].pins[pin.key] = 0;
  if (given.dedicated) record.claims[""].dedicated = true;
  return record;
}

std::optional<problem> check_record(const options& given, const swim::record_fields& record,
                                    errc if_too_large) {
  if (record.metadata.size() > swim::metadata_max) {
    return too_long(errc::metadata_too_large, "metadata", record.metadata.size(),
                    swim::metadata_max);
  }
  if (record.service.size() > swim::service_max) {
    return too_long(errc::service_too_long, "service address", record.service.size(),
                    swim::service_max);
  }
  std::size_t services_size = 0;
  for (const auto& [name, address] : record.services)
    services_size += name.size() + address.size() + 2;
  if (!swim::within_limits(record.services)) {
    return problem{errc::service_too_long,
                   "the named services take " + std::to_string(services_size) + " bytes; at most " +
                       std::to_string(swim::services_max) +
                       " would do, with names of 1 to 255 bytes and addresses of up to 255"};
  }
  if (auto found = check_own_claims(given, record)) return found;
  const auto needed = datagram_needed(given, record);
  if (needed <= given.limits.datagram) return std::nullopt;
  return problem{if_too_large, "limits.datagram is " + std::to_string(given.limits.datagram) +
                                   ", which this member's name, zone, service addresses, pins and "
                                   "metadata don't fit in; at least " +
                                   std::to_string(needed) + " would be right"};
}

std::optional<problem> apply_update(const options& given, const member_update& change,
                                    swim::record_fields& record) {
  if (change.metadata) record.metadata = *change.metadata;
  if (change.service) record.service = *change.service;
  for (const auto& [name, address] : change.services) {
    record.services.erase(name);
    if (!address.empty()) record.services.emplace(name, address);
  }
  return check_record(given, record,
                      change.metadata ? errc::metadata_too_large : errc::service_too_long);
}

std::optional<problem> apply_claim_change(const options& given, const claim_change& change,
                                          swim::record_fields& record) {
  change.edit(record.claims[change.ring]);
  if (record.claims[change.ring] == ring_claims{}) record.claims.erase(change.ring);
  return check_record(given, record, errc::too_many_claims);
}

problem too_long(errc code, std::string_view what, std::size_t size, std::size_t max) {
  return {code, "the " + std::string(what) + " has " + std::to_string(size) + " bytes; at most " +
                    std::to_string(max) + " would do"};
}

std::string port_fault(std::string_view address) {
  const auto colon = address.rfind(':');
  if (colon == address.npos || (address.find(':') != colon && !address.starts_with('['))) return "";
  const char* const begin = address.data() + colon + 1;
  const char* const end = address.data() + address.size();
  std::uint16_t port = 0;
  const auto [stopped, error] = std::from_chars(begin, end, port);
  const bool is_above = error == std::errc::result_out_of_range && stopped == end;
  return is_above ? ", whose port is above 65535" : "";
}

}  // namespace lifering::cluster_detail
