#include "sim/world/record_pool.hpp"

#include <charconv>
#include <utility>

#include "ring/hashing/mix64.hpp"

namespace lifering::sim {
namespace {

using ring_detail::hash64;
using ring_detail::mix64;

constexpr std::string_view name_prefix = "node-";

std::uint64_t content_of(const swim::record& from) {
  hash64 hash(101);
  hash.add(from.name()).add(from.epoch);
  hash.add(std::string_view(reinterpret_cast<const char*>(from.address.bytes.data()),
                            from.address.bytes.size()));
  hash.add(from.address.port).add(from.weight.thousandths());
  hash.add(static_cast<std::uint64_t>(from.phase));
  for (const auto& about : swim::text_descriptions)
    hash.add(from.text(about.field));
  hash.add(from.unknown_fields());
  return hash.value();
}

}  // namespace

std::string name_of(member_id member) {
  return std::string(name_prefix) + std::to_string(member);
}

member_id id_of_name(std::string_view name) noexcept {
  if (!name.starts_with(name_prefix)) return 0;
  name.remove_prefix(name_prefix.size());
  member_id member = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), member);
  if (error != std::errc{} || end != name.data() + name.size() || member > max_member_id) return 0;
  return member;
}

ring_node ring_node_of(const swim::record& from) {
  const bool serves = from.phase == member_phase::serving;
  return {std::string(from.name()), serves ? from.weight : *weight::from_thousandths(0),
          std::string(from.zone())};
}

std::uint64_t share_of(const swim::record& from) {
  if (from.phase != member_phase::serving || from.weight.owns_nothing()) return 0;
  return hash64(102).add(from.name()).add(from.weight.thousandths()).add(from.zone()).value();
}

record_pool::record_pool(conflict on_conflict) : on_conflict_(std::move(on_conflict)) {}

std::size_t record_pool::key_hash::operator()(const key& value) const noexcept {
  return mix64(mix64(value.epoch + value.member) ^ value.incarnation);
}

const pooled_record& record_pool::intern(const swim::record_ptr& given) {
  const member_id member = id_of_name(given->name());
  const auto found = by_key_.find({member, given->epoch, given->incarnation});
  if (found == by_key_.end()) return add(given, member);
  const pooled_record& held = entries_[found->second];
  if (held.value == given || *held.value == *given) return held;
  on_conflict_(*held.value, *given);
  return add(given, member);
}

const pooled_record& record_pool::add(const swim::record_ptr& given, member_id member) {
  const auto index = static_cast<std::uint32_t>(entries_.size());
  entries_.push_back({given, member, index, content_of(*given), share_of(*given)});
  by_key_[{member, given->epoch, given->incarnation}] = index;
  return entries_.back();
}

}  // namespace lifering::sim
