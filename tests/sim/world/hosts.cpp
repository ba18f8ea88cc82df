#include "sim/world/hosts.hpp"

#include <utility>

#include "base/check.hpp"

namespace lifering::sim {
namespace {

constexpr std::uint16_t member_port = 7946;

}  // namespace

hosts::hosts(world& clock, faults& record, member_id member_count, std::size_t receive_buffer)
    : clock_(clock),
      record_(record),
      receive_buffer_(receive_buffer),
      table_(member_count + std::size_t{1}) {}

endpoint hosts::address_of(member_id member, std::uint8_t moves) {
  LIFERING_CHECK(member > 0 && member <= max_member_id);
  return endpoint::v4(
      {10, moves, static_cast<std::uint8_t>(member >> 8), static_cast<std::uint8_t>(member & 0xff)},
      member_port);
}

std::optional<member_id> hosts::owner(const endpoint& address) const noexcept {
  const auto& bytes = address.bytes;
  const member_id member = (member_id{bytes[14]} << 8) | bytes[15];
  if (bytes[12] != 10 || address.port != member_port || member == 0 || member >= table_.size()) {
    return std::nullopt;
  }
  return member;
}

presence hosts::at(const endpoint& address) const noexcept {
  const auto member = owner(address);
  if (!member) return presence::unreachable;
  const host& found = table_[*member];
  const std::uint8_t moves = address.bytes[13];
  if (moves == found.moves) return found.now;
  return moves < found.left_behind.size() ? found.left_behind[moves] : presence::unreachable;
}

void hosts::start(member_id member, bool moved) {
  host& where = table_[member];
  LIFERING_CHECK(where.now != presence::running);
  if (moved) {
    LIFERING_CHECK(where.moves < 255);
    where.left_behind.push_back(where.now);
    ++where.moves;
  }
  if (where.process_number > 0) record_.stopped(clock_.now(), member, false);
  where.now = presence::running;
  ++where.process_number;
}

void hosts::readdress(member_id member) {
  host& where = table_[member];
  LIFERING_CHECK(where.now == presence::running && where.moves < 255);
  where.left_behind.push_back(presence::unreachable);
  ++where.moves;
}

void hosts::stop(member_id member, presence leaves) {
  host& where = table_[member];
  LIFERING_CHECK(where.now == presence::running && leaves != presence::running);
  where.now = leaves;
  where.inbox.clear();
  where.outbox.clear();
  where.buffered = 0;
  for (; where.pauses > 0; --where.pauses)
    record_.is_stalled(clock_.now(), member, false);
  for (; where.blocks > 0; --where.blocks)
    record_.is_stalled(clock_.now(), member, false);
  record_.stopped(clock_.now(), member, true);
}

void hosts::pause(member_id member) {
  ++table_[member].pauses;
  record_.is_stalled(clock_.now(), member, true);
}

void hosts::block(member_id member) {
  ++table_[member].blocks;
  record_.is_stalled(clock_.now(), member, true);
}

void hosts::resume(member_id member, std::uint32_t process_number) {
  if (process_number != table_[member].process_number || table_[member].pauses == 0) return;
  --table_[member].pauses;
  record_.is_stalled(clock_.now(), member, false);
}

void hosts::unblock(member_id member, std::uint32_t process_number) {
  if (process_number != table_[member].process_number || table_[member].blocks == 0) return;
  --table_[member].blocks;
  record_.is_stalled(clock_.now(), member, false);
}

void hosts::drain(member_id member, std::size_t at_most) {
  host& where = table_[member];
  // A delivery may stop, pause or block the process again.
  for (; at_most > 0 && !is_stalled(member) && !drained(member); --at_most) {
    auto& queue = where.outbox.empty() ? where.inbox : where.outbox;
    const auto next = std::move(queue.front());
    queue.pop_front();
    if (where.inbox.empty()) where.buffered = 0;
    next();
  }
}

bool hosts::deliver(member_id member, std::size_t datagram_size, world::action what) {
  host& where = table_[member];
  LIFERING_CHECK(where.now == presence::running);
  if (!is_stalled(member)) {
    what();
    return true;
  }
  if (datagram_size > 0) {
    const std::size_t cost = datagram_size + packet_overhead;
    if (where.buffered + cost > receive_buffer_) return false;
    where.buffered += cost;
  }
  where.inbox.push_back(std::move(what));
  return true;
}

void hosts::emit(member_id member, world::action what) {
  host& where = table_[member];
  if (blocked(member)) {
    where.outbox.push_back(std::move(what));
  } else {
    what();
  }
}

}  // namespace lifering::sim
