#include "control/table_feed.hpp"

#include <sodium.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <lifering/ring/hash.hpp>
#include <unordered_map>

#include "base/bytes.hpp"
#include "base/percent_encoding.hpp"
#include "control/routes.hpp"

namespace lifering::control {
namespace {

/// A bit in the table's header: we may be on the smaller side of a network partition.
constexpr unsigned flag_minority = 1;
/// The most members in a table, whose format stores a member's number in 16 bits.
constexpr std::size_t max_table_members = 0xffff;

/// The tables of at most this many service rings are cached at the same time. Each takes 1.3 MB
/// with the default placement.
constexpr std::size_t max_cached_rings = 64;
/// A table that no client has requested or waited for within this time may be dropped from the
/// cache.
constexpr std::chrono::seconds cache_idle_time{5};

/// Appends the text, with one byte for its length in front.
void append_text(std::string& to, const std::string& text) {
  base::append_big_endian(to, text.size(), 1);
  to += text;
}

/// The number that stands for each ring node in the encoded table, counted from 1. A null pointer
/// means "no owner", and has the number 0.
using node_numbers = std::unordered_map<const ring_node*, std::uint16_t>;

/// Encodes the fields between the flags and the owners: the number of segments, the members, and
/// the segments whose keys the load balancer has split among several members.
std::string encode_members(const ring_table& ring, const node_numbers& numbers,
                           const member_list& members) {
  std::string bytes;
  base::append_big_endian(bytes, ring.placement().segment_bits, 1);
  base::append_big_endian(bytes, ring.size(), 2);
  for (const ring_node* node : ring.nodes()) {
    const member& each = *members.find(node->name);
    append_text(bytes, each.name);
    append_text(bytes, each.address.to_string());
    append_text(bytes, each.service);
    base::append_big_endian(bytes, each.services.size(), 1);
    for (const auto& [name, address] : each.services) {
      append_text(bytes, name);
      append_text(bytes, address_for_clients(each, name));
    }
  }
  const auto is_shared = [](const claimed_segment& each) { return each.claimants.size() > 1; };
  const auto shared_count = std::ranges::count_if(ring.claims(), is_shared);
  base::append_big_endian(bytes, static_cast<std::uint64_t>(shared_count), 4);
  for (const claimed_segment& each : ring.claims()) {
    if (!is_shared(each)) continue;
    base::append_big_endian(bytes, each.segment, 4);
    base::append_big_endian(bytes, each.claimants.size(), 2);
    for (const ring_node* claimant : each.claimants)
      base::append_big_endian(bytes, numbers.at(claimant), 2);
  }
  return bytes;
}

/// Computes a table's tag, which works like an ETag: a hash of everything that determines the
/// table. Members that agree on the ring therefore compute the same tag, and a client that switches
/// to another member need not download the table again.
std::uint64_t tag_of(std::string bytes, std::uint64_t fingerprint, bool minority) {
  base::append_big_endian(bytes, fingerprint, 8);
  base::append_big_endian(bytes, minority, 1);
  const std::array<unsigned char, crypto_shorthash_KEYBYTES> key{};
  std::array<unsigned char, crypto_shorthash_BYTES> hash{};
  crypto_shorthash(hash.data(), reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
                   key.data());
  return std::max<std::uint64_t>(base::read_big_endian(hash), 1);
}

/// Whether we have lost contact with the majority of a ring's members, which may be serving on the
/// other side of a partition. If both sides are equally large, the side with the smallest member
/// name counts as the majority.
bool is_in_minority(cluster& local, const member_list& members, const std::string& ring) {
  std::vector<std::string_view> reachable, lost;
  for (const member& each : members) {
    if (each.takes_keys(ring))
      (each.state == member_state::suspect ? lost : reachable).push_back(each.name);
  }
  const auto gone = member_diagnostics(local).unreplaced();
  for (const member& each : gone) {
    if (each.state == member_state::failed && each.takes_keys(ring) && !members.find(each.name))
      lost.push_back(each.name);
  }
  std::ranges::sort(lost);
  return reachable.size() != lost.size() ? reachable.size() < lost.size() : lost < reachable;
}

/// An encoded_table that responds to every request with this HTTP error.
std::shared_ptr<const encoded_table> error_table(int status, const std::string& explanation) {
  return std::make_shared<encoded_table>(
      encoded_table{.content = error_response(status, explanation)});
}

}  // namespace

const response* encoded_table::response_to(const table_request& req) const {
  if (tag != 0 && req.after == tag) return nullptr;
  return &content;
}

table_request table_feed::parse_request(const request& req) const {
  if (const auto format = optional_parameter(req, "format"); !format.empty() && format != "1")
    throw http_error(400, "unsupported ring table format " + base::quoted(format) + ": expected 1");
  const auto& own_cluster = monitor(cluster_).settings().cluster;
  if (const auto wanted = optional_parameter(req, "cluster");
      !wanted.empty() && wanted != own_cluster) {
    throw http_error(409, "this member belongs to the cluster " + base::quoted(own_cluster) +
                              ", not to " + base::quoted(wanted));
  }
  const std::chrono::milliseconds timeout(number_parameter(req, "timeout_ms", 5000, 30'000));
  table_request result{.ring = optional_parameter(req, "ring"),
                       .deadline = std::chrono::steady_clock::now() + timeout};
  const auto after = optional_parameter(req, "after");
  const auto* const end = after.data() + after.size();
  if (after.empty() ||
      (after.size() == 16 && std::from_chars(after.data(), end, result.after, 16).ptr == end))
    return result;
  throw http_error(400,
                   "invalid value " + base::quoted(after) +
                       " for the parameter \"after\": expected a tag of 16 hexadecimal digits");
}

std::shared_ptr<const encoded_table> table_feed::current(const std::string& name) try {
  const std::uint64_t view_changes = view_changes_;
  cluster_view view = host_.view();
  if (const auto reason = member_diagnostics(cluster_).reason_to_distrust_ring(); !reason.empty())
    return error_table(503, "this member is " + reason + "; try another member");
  const base::unique_lock lock(mutex_);
  // If no member offers the named service, we serve one shared empty table. Otherwise requests with
  // made-up names could fill the cache.
  const auto offers = [&name](const member& each) { return each.services.contains(name); };
  const bool exists =
      name.empty() || cache_.contains(name) || std::ranges::any_of(view.members, offers);
  if (exists && !make_room_for(name)) {
    return error_table(503, "clients are already watching the maximum of " +
                                std::to_string(max_cached_rings) +
                                " service rings on this member; try another member");
  }
  if (exists && !name.empty()) view = host_.view(name);
  const ring_snapshot& ring = exists ? view.ring : empty_ring_;
  const member_list& members = view.members;
  const bool alone = view.connectivity == connectivity::alone;
  const bool has_custom_hash = ring.placement().hash != nullptr;
  if (ring.placement().kind != placement_kind::slots || has_custom_hash ||
      ring.size() > max_table_members) {
    return error_table(409,
                       "the ring table requires the slots placement, the default hash function and "
                       "at most 65535 members. Current ring: " +
                           to_string(ring) +
                           (has_custom_hash ? ", with a custom hash function" : ""));
  }
  if (alone && ring.empty())
    return error_table(503, "this member has no peers and its ring is empty; try another member");

  cached_table& latest = exists ? cache_[name] : unknown_service_table_;
  latest.requested_at = std::chrono::steady_clock::now();
  // Copies of a member list share their storage until the list changes, so comparing addresses
  // detects a change.
  const bool is_unchanged =
      latest.encoded && latest.ring.fingerprint() == ring.fingerprint() &&
      std::to_address(latest.members.begin()) == std::to_address(members.begin());
  if (is_unchanged && latest.view_changes == view_changes) return latest.encoded;
  // The minority flag warns clients that we may be partitioned from most of the cluster, so that
  // another member may have a better table. An empty ring sets the flag too, because that is what a
  // new member has if it can't reach the serving members.
  const bool minority = alone || ring.empty() || is_in_minority(cluster_, members, name);
  latest.view_changes = view_changes;
  if (is_unchanged && latest.minority == minority) return latest.encoded;
  // After a failed build, the ring is older than the members, and the table would lack addresses.
  const auto is_in_member_list = [&](const ring_node* node) {
    const member* found = members.find(node->name);
    return found != nullptr && (name.empty() || found->services.contains(name));
  };
  if (!std::ranges::all_of(ring.nodes(), is_in_member_list))
    return latest.encoded ? latest.encoded : error_table(503, "the ring is changing; try again");
  cached_table next{ring, members, minority, latest.requested_at, view_changes};
  next.encode(latest, monitor(cluster_).settings().cluster);
  latest = std::move(next);
  return latest.encoded;
} catch (const std::exception& error) {  // Memory has run out.
  return error_table(503, error.what());
}

void table_feed::on_view_change() {
  base::unique_lock lock(changes_mutex_);
  ++view_changes_;
  lock.unlock();
  changed_.notify_all();
  on_change_();
}

std::chrono::milliseconds table_feed::max_sleep() const {
  using namespace std::chrono_literals;
  return std::max(max_protocol_lag - monitor(cluster_).protocol_lag(), 0ms) + 1ms;
}

response table_feed::await_response(const table_request& wanted) {
  while (true) {
    const std::uint64_t seen = view_changes_;
    const auto encoded = current(wanted.ring);
    if (const auto* resp = encoded->response_to(wanted)) return *resp;
    const auto now = std::chrono::steady_clock::now();
    if (now >= wanted.deadline) return {.status = 204};
    base::unique_lock lock(changes_mutex_);
    changed_.wait_until(lock, std::min(wanted.deadline, now + max_sleep()),
                        [&] { return view_changes_ != seen; });
  }
}

/// Returns whether the cache has room for the table of this ring. If the cache is full, first drops
/// the tables that have not been requested lately.
bool table_feed::make_room_for(const std::string& ring) {
  const auto has_room = [&]() LIFERING_REQUIRES(mutex_) {
    return cache_.size() - cache_.count("") < max_cached_rings;
  };
  if (ring.empty() || cache_.contains(ring) || has_room()) return true;
  const auto cutoff = std::chrono::steady_clock::now() - cache_idle_time;
  std::erase_if(cache_, [cutoff](const auto& each) { return each.second.requested_at < cutoff; });
  return has_room();
}

void cached_table::encode(const cached_table& previous, std::string_view cluster_id) {
  node_numbers numbers{{nullptr, 0}};
  for (const ring_node* node : ring.nodes())
    numbers.emplace(node, static_cast<std::uint16_t>(numbers.size()));
  const auto member_fields = encode_members(ring, numbers, members);
  encoded_table table{.tag = tag_of(member_fields, ring.fingerprint(), minority)};
  if (previous.encoded && previous.encoded->tag == table.tag) {
    encoded = previous.encoded;
    return;
  }
  // The cluster id is sent as a parameter of the content type. An application that serves our
  // routes from its own HTTP server passes the content type on, but would not pass on a custom
  // header.
  const auto type = "application/octet-stream; cluster=" + base::percent_encoded(cluster_id);
  table.content = {.content_type = type, .body = "LRT1"};
  std::string& body = table.content.body;
  base::append_big_endian(body, table.tag, 8);
  base::append_big_endian(body, ring.fingerprint(), 8);
  base::append_big_endian(body, minority ? flag_minority : 0U, 1);
  body += member_fields;
  const auto bits = ring.placement().segment_bits;
  const std::size_t number_size = ring.size() > 255 ? 2 : 1;
  for (std::uint32_t segment = 0; segment >> bits == 0; ++segment)
    base::append_big_endian(body, numbers.at(ring.owner_at(segment << (32 - bits))), number_size);
  base::append_big_endian(body, crc32(body), 4);
  encoded = std::make_shared<encoded_table>(std::move(table));
}

/// GET /ring/table, blocking its thread until there is a new table. This is used only when the
/// application serves our routes from its own HTTP server. The built-in server suspends the
/// connection instead.
response get_table(context& shared, const request& req) {
  return shared.tables.await_response(shared.tables.parse_request(req));
}

}  // namespace lifering::control
