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

constexpr unsigned flag_minority = 1;
constexpr unsigned flag_changes = 2;
constexpr std::size_t table_members_max = 0xffff;

/// So many service rings can be followed at once. Each takes 1.3 MB with the default placement.
constexpr std::size_t followed_rings_max = 64;
/// A ring that nobody has asked or waited for in this time is no longer followed.
constexpr std::chrono::seconds followed_time{5};
/// Members that have failed are published apart from the others, so we look at them this often.
constexpr std::chrono::milliseconds minority_check_interval{250};

void put(std::string& to, const std::string& text) {
  base::append_big_endian(to, text.size(), 1);
  to += text;
}

/// The number of each ring node in the table, from 1. Null, which is no owner, has the number 0.
using node_numbers = std::unordered_map<const ring_node*, std::uint16_t>;

/// The fields from `bits` to the shared segments, which a whole table and changes have in common.
std::string describe_members(const ring_table& ring, const node_numbers& numbers,
                             const member_list& members) {
  std::string bytes;
  base::append_big_endian(bytes, ring.placement().segments, 1);
  base::append_big_endian(bytes, ring.size(), 2);
  for (const ring_node* node : ring.nodes()) {
    const member& each = *members.find(node->name);
    put(bytes, each.name);
    put(bytes, each.address.to_string());
    put(bytes, each.service);
    base::append_big_endian(bytes, each.services.size(), 1);
    for (const auto& [name, address] : each.services) {
      put(bytes, name);
      put(bytes, address_for_clients(each, name));
    }
  }
  const auto is_shared = [](const claimed_segment& each) { return each.claimants.size() > 1; };
  const auto shared_count = std::ranges::count_if(ring.claims(), is_shared);
  base::append_big_endian(bytes, static_cast<std::uint64_t>(shared_count), 4);
  for (const claimed_segment& each : ring.claims()) {
    if (!is_shared(each)) continue;
    base::append_big_endian(bytes, each.segment, 4);
    base::append_big_endian(bytes, each.claimants.size(), 2);
    for (const ring_node* sharer : each.claimants)
      base::append_big_endian(bytes, numbers.at(sharer), 2);
  }
  return bytes;
}

/// Hashes all that decides a table. So members with equal views give it the same tag, and a client
/// that turns to another member downloads nothing.
std::uint64_t tag_of(std::string bytes, std::uint64_t fingerprint, bool minority) {
  base::append_big_endian(bytes, fingerprint, 8);
  base::append_big_endian(bytes, minority, 1);
  const std::array<unsigned char, crypto_shorthash_KEYBYTES> key{};
  std::array<unsigned char, crypto_shorthash_BYTES> hash{};
  crypto_shorthash(hash.data(), reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
                   key.data());
  return std::max<std::uint64_t>(base::read_big_endian(hash), 1);
}

/// Whether we have lost touch with the greater part of a ring's members, which may be serving on
/// the other side of a partition. Of two equal parts, the one with the first name counts as
/// greater.
bool is_in_minority(cluster& self, const member_list& members, const std::string& ring) {
  struct side {
    std::size_t size = 0;
    std::string first_name;
  } ours, lost;
  const auto count = [&](const member& each, side& in) {
    if (!each.takes_keys(ring)) return;
    if (in.size++ == 0 || each.name < in.first_name) in.first_name = each.name;
  };
  for (const member& each : members)
    count(each, each.state == member_state::suspect ? lost : ours);
  for (const member& each : extension(self).unreplaced())
    if (each.state == member_state::failed && members.find(each.name) == nullptr) count(each, lost);
  return ours.size != lost.size ? ours.size < lost.size : lost.first_name < ours.first_name;
}

std::shared_ptr<const table_edition> refusal(int status, const std::string& why) {
  return std::make_shared<table_edition>(table_edition{.whole = error_reply(status, why)});
}

}  // namespace

const response* table_edition::answer(const table_request& asked) const {
  if (tag != 0 && asked.after == tag) return nullptr;
  const bool changes_fit = asked.takes_changes && asked.after == previous_tag;
  return changes_fit && !changes.body.empty() ? &changes : &whole;
}

table_request table_feed::read(const request& asked) const {
  if (const auto format = optional_parameter(asked, "format"); !format.empty() && format != "1")
    throw http_error(400, "this member has format 1 of the table, not " + base::quoted(format));
  const auto& own = monitor(cluster_).settings().cluster;
  if (const auto wanted = optional_parameter(asked, "cluster"); !wanted.empty() && wanted != own) {
    throw http_error(409, "this member belongs to the cluster " + base::quoted(own) + ", not to " +
                              base::quoted(wanted));
  }
  const std::chrono::milliseconds timeout(number_of(asked, "timeout_ms", 5000, 30'000));
  table_request result{.ring = optional_parameter(asked, "ring"),
                       .takes_changes = flag_of(asked, "changes"),
                       .deadline = std::chrono::steady_clock::now() + timeout};
  if (result.ring.empty()) result.ring = default_ring_of(cluster_);
  const auto after = optional_parameter(asked, "after");
  const auto* const end = after.data() + after.size();
  if (after.empty() ||
      (after.size() == 16 && std::from_chars(after.data(), end, result.after, 16).ptr == end))
    return result;
  throw http_error(400, "after takes a tag of 16 hexadecimal digits, not " + base::quoted(after));
}

std::shared_ptr<const table_edition> table_feed::current(const std::string& name) try {
  if (const auto reason = extension(cluster_).reason_out_of_touch(); !reason.empty())
    return refusal(503, "this member is " + reason + "; ask another one");
  const base::unique_lock lock(mutex_);
  // All services that nobody offers share one empty table, so that wrong names take no room.
  const auto offers = [&name](const member& each) { return each.services.contains(name); };
  const bool exists =
      name.empty() || sources_.contains(name) || std::ranges::any_of(cluster_.members(), offers);
  if (exists && !make_room_for(name)) {
    return refusal(503,
                   "clients follow " + std::to_string(followed_rings_max) +
                       " other service rings at this member, which is the limit; ask another one");
  }
  const auto ring = exists ? routing(cluster_, name).snapshot() : empty_ring_;
  const auto members = cluster_.members();
  const bool alone = monitor(cluster_).connectivity() == connectivity::alone;
  const bool has_custom_hash = ring.placement().hash != nullptr;
  if (ring.placement().kind != placement_kind::slots || has_custom_hash ||
      ring.size() > table_members_max) {
    return refusal(409,
                   "a table needs the placement slots, no custom hash and at most 65535 members, "
                   "but this is a " +
                       to_string(ring) + (has_custom_hash ? ", with a custom hash" : ""));
  }
  if (alone && ring.empty())
    return refusal(503, "this member is alone and knows no owners; ask another one");

  table_source& latest = exists ? sources_[name] : unoffered_;
  latest.asked_at = std::chrono::steady_clock::now();
  // Lists of members share their elements for as long as nothing has changed.
  const bool is_unchanged =
      latest.edition && latest.ring.fingerprint() == ring.fingerprint() &&
      std::to_address(latest.members.begin()) == std::to_address(members.begin());
  if (is_unchanged && latest.asked_at < latest.checked_at + minority_check_interval)
    return latest.edition;
  // New members that don't reach the running ones have an empty ring, while those still serve.
  const bool minority = alone || ring.empty() || is_in_minority(cluster_, members, name);
  latest.checked_at = latest.asked_at;
  if (is_unchanged && latest.minority == minority) return latest.edition;
  // A ring is published a moment before its members, so the two may not fit each other yet.
  const auto is_listed = [&](const ring_node* node) {
    const member* found = members.find(node->name);
    return found != nullptr && (name.empty() || found->services.contains(name));
  };
  if (!std::ranges::all_of(ring.nodes(), is_listed))
    return latest.edition ? latest.edition : refusal(503, "the ring is changing; try again");
  table_source next{ring, members, minority, latest.asked_at, latest.checked_at};
  next.encode(latest, monitor(cluster_).settings().cluster);
  latest = std::move(next);
  return latest.edition;
} catch (const std::exception& error) {  // No memory.
  return refusal(503, error.what());
}

/// Forgets the service rings that are no longer followed, if that is needed to make room for this
/// one.
bool table_feed::make_room_for(const std::string& ring) {
  const auto has_room = [&]() LIFERING_REQUIRES(mutex_) {
    return sources_.size() - sources_.count("") < followed_rings_max;
  };
  if (ring.empty() || sources_.contains(ring) || has_room()) return true;
  const auto oldest = std::chrono::steady_clock::now() - followed_time;
  std::erase_if(sources_, [oldest](const auto& each) { return each.second.asked_at < oldest; });
  return has_room();
}

void table_source::encode(const table_source& previous, std::string_view cluster_id) {
  node_numbers numbers{{nullptr, 0}};
  for (const ring_node* node : ring.nodes())
    numbers.emplace(node, static_cast<std::uint16_t>(numbers.size()));
  const auto common = describe_members(ring, numbers, members);
  table_edition made{.tag = tag_of(common, ring.fingerprint(), minority)};
  if (previous.edition && previous.edition->tag == made.tag) {
    owners = previous.owners;
    edition = previous.edition;
    return;
  }
  // A server of the application passes the content type on too, unlike a header of our own.
  const auto type = "application/octet-stream; cluster=" + base::percent_encoded(cluster_id);
  const auto respond = [&](unsigned flags, const std::string& ending) {
    response answer{.content_type = type, .body = "LRT1"};
    base::append_big_endian(answer.body, made.tag, 8);
    base::append_big_endian(answer.body, ring.fingerprint(), 8);
    base::append_big_endian(answer.body, flags | (minority ? flag_minority : 0U), 1);
    answer.body.append(common).append(ending);
    base::append_big_endian(answer.body, crc32(answer.body), 4);
    return answer;
  };

  const auto bits = ring.placement().segments;
  const std::size_t number_size = ring.size() > 255 ? 2 : 1;
  std::string all;
  for (std::uint32_t segment = 0; segment >> bits == 0; ++segment) {
    owners.push_back(numbers.at(ring.owner_at(segment << (32 - bits))));
    base::append_big_endian(all, owners.back(), number_size);
  }
  made.whole = respond(0, all);

  if (previous.owners.size() == owners.size()) {
    std::vector<std::uint16_t> renumbered{0};
    for (const ring_node* old : previous.ring.nodes())
      renumbered.push_back(numbers.at(ring.find(old->name)));
    std::string moves;
    for (std::size_t i = 0; i < owners.size() && moves.size() < all.size(); ++i) {
      if (renumbered[previous.owners[i]] == owners[i]) continue;
      base::append_big_endian(moves, i, 4);
      base::append_big_endian(moves, owners[i], 2);
    }
    made.previous_tag = previous.edition->tag;
    std::string start;
    base::append_big_endian(start, made.previous_tag, 8);
    base::append_big_endian(start, moves.size() / 6, 4);
    if (moves.size() < all.size()) made.changes = respond(flag_changes, start + moves);
  }
  edition = std::make_shared<table_edition>(std::move(made));
}

/// The route for a server of the application, where a request may block its thread. The built-in
/// server does not call it, but waits without a thread.
response get_table(context& on, const request& asked) {
  constexpr std::chrono::milliseconds look_interval{100};
  const auto wanted = on.tables.read(asked);
  for (auto position = on.events.newest();; on.events.read(position, look_interval)) {
    const auto edition = on.tables.current(wanted.ring);
    if (const auto* answer = edition->answer(wanted)) return *answer;
    if (std::chrono::steady_clock::now() >= wanted.deadline) return {.status = 204};
  }
}

}  // namespace lifering::control
