#include "sim/world/streams.hpp"

#include <algorithm>
#include <lifering/error.hpp>
#include <utility>

#include "base/check.hpp"

namespace lifering::sim {
namespace {

duration doubled(duration first, unsigned attempt) {
  return first * (std::int64_t{1} << std::min(attempt, 6U));
}

}  // namespace

streams::streams(world& clock, hosts& where, network& packets, stream_user& user,
                 duration incoming_timeout)
    : clock_(clock),
      hosts_(where),
      network_(packets),
      user_(user),
      accepted_deadline_(incoming_timeout) {}

void streams::open(member_id member, swim::stream_id stream, const endpoint& to,
                   duration deadline) {
  LIFERING_CHECK(!swim::is_accepted(stream) && !ends_.contains({member, stream}));
  auto which = std::make_shared<connection>();
  end& opener = which->ends[0];
  opener.member = member;
  opener.process_number = hosts_.process_number(member);
  opener.id = stream;
  opener.listening = true;
  which->to = to;
  which->from = hosts_.address(member);
  ends_[{member, stream}] = {which, 0};
  expire_after(which, 0, deadline);
  handshake(which, 0);
}

void streams::send(member_id member, swim::stream_id stream, std::span<const std::uint8_t> frame) {
  // The stream may have ended while the process didn't know yet.
  const auto found = ends_.find({member, stream});
  if (found == ends_.end()) return;
  const end_ref at = found->second;
  queue(at.of, at.side, item_kind::frame, frame);
}

void streams::hold(member_id member, swim::stream_id stream) {
  const auto found = ends_.find({member, stream});
  if (found != ends_.end()) found->second.of->ends[found->second.side].is_watch = true;
}

std::uint64_t streams::path(member_id member, swim::stream_id stream) const {
  const end_ref& at = ends_.at({member, stream});
  return is_proxied(*at.of) && at.side == 1 ? 2 : 1;
}

void streams::end_all(member_id member, bool is_orderly) {
  for (auto next = ends_.lower_bound({member, swim::stream_id{0}});
       next != ends_.end() && next->first.first == member; ++next) {
    const connection_ptr& which = next->second.of;
    if (!which->ends[1].listening || std::exchange(which->is_broken, true)) continue;
    const bool is_reset = !is_orderly && !is_proxied(*which);
    const std::error_code error =
        is_reset ? std::make_error_code(std::errc::connection_reset) : std::error_code();
    for (const int side : {0, 1})
      clock_.after(network_.draw_latency(),
                   [this, which, side, error] { end_side(which, side, error); });
  }
}

void streams::close(member_id member, swim::stream_id stream) {
  const auto found = ends_.find({member, stream});
  if (found == ends_.end()) return;
  const end_ref at = found->second;
  at.of->ends[at.side].listening = false;
  ends_.erase(found);
  queue(at.of, at.side, item_kind::end, {});
}

void streams::process_ended(member_id member, presence left_behind) {
  auto next = ends_.lower_bound({member, swim::stream_id{0}});
  while (next != ends_.end() && next->first.first == member) {
    const end_ref at = next->second;
    next = ends_.erase(next);
    end& own = at.of->ends[at.side];
    own.listening = false;
    if (left_behind != presence::port_closed) continue;
    own.is_watch&& own.outgoing.empty() ? close_other(at.of, at.side, 0)
                                        : reset_other(at.of, at.side);
  }
}

void streams::handshake(const connection_ptr& which, unsigned attempt) {
  end& opener = which->ends[0];
  if (!opener.listening || !alive(*which, 0)) return;
  const member_id target = hosts_.owner(which->to).value_or(0);
  const duration there = network_.draw_latency();
  if (!network_.has_route_for_stream(opener.member, target)) {
    return clock_.after({}, [this, which] {
      end_side(which, 0, std::make_error_code(std::errc::host_unreachable));
    });
  }
  if (target == 0 || !network_.passes(opener.member, target))
    return handshake_again(which, attempt);
  const auto on_link = network_.cross_link(opener.member, target, 0);
  if (!on_link) return handshake_again(which, attempt);
  clock_.after(there + *on_link, [this, which, attempt] { reach_listener(which, attempt); });
}

void streams::handshake_again(const connection_ptr& which, unsigned attempt) {
  ++counters_.retries;
  clock_.after(doubled(handshake_timeout, attempt),
               [this, which, attempt] { handshake(which, attempt + 1); });
}

void streams::reach_listener(const connection_ptr& which, unsigned attempt) {
  const member_id target = *hosts_.owner(which->to);
  const presence found = network_.rejects_stream(which->ends[0].member, target)
                             ? presence::port_closed
                             : hosts_.at(which->to);
  duration back = network_.draw_latency();
  if (found == presence::unreachable || !network_.passes(target, which->ends[0].member)) {
    return handshake_again(which, attempt);
  }
  const auto on_link = network_.cross_link(target, which->ends[0].member, 0);
  if (!on_link) return handshake_again(which, attempt);
  back += *on_link;
  if (found == presence::port_closed) {
    ++counters_.port_closed;
    clock_.after(back, [this, which] { end_side(which, 0, make_error_code(errc::unreachable)); });
    return;
  }
  end& acceptor = which->ends[1];
  acceptor.member = target;
  acceptor.process_number = hosts_.process_number(target);
  clock_.after(back, [this, which] { establish(which); });
}

void streams::establish(const connection_ptr& which) {
  end& opener = which->ends[0];
  if (!opener.listening && opener.outgoing.empty()) return;  // Closed or timed out meanwhile.
  which->established = true;
  // The last step of the handshake notifies the acceptor; the frames queued so far follow it.
  auto first = std::make_shared<item>();
  first->kind = item_kind::accept;
  opener.outgoing.push_front(std::move(first));
  const auto waiting = opener.outgoing;
  for (const auto& what : waiting)
    transmit(which, 0, what, 0);
  if (!opener.listening || !alive(*which, 0)) return;
  ++counters_.opened;
  hosts_.deliver(opener.member, 0, [this, which] {
    if (which->ends[0].listening) user_.on_opened(which->ends[0].member, which->ends[0].id);
  });
}

void streams::queue(const connection_ptr& which, int side, item_kind kind,
                    std::span<const std::uint8_t> bytes) {
  auto what = std::make_shared<item>();
  what->kind = kind;
  what->bytes.assign(bytes.begin(), bytes.end());
  what->segments_left = std::max<std::size_t>((bytes.size() + segment - 1) / segment, 1);
  which->ends[side].outgoing.push_back(what);
  if (which->established) transmit(which, side, what, 0);
}

void streams::transmit(const connection_ptr& which, int side, const std::shared_ptr<item>& what,
                       unsigned attempt) {
  const end& sender = which->ends[side];
  const end& receiver = which->ends[1 - side];
  // A process that ended sends nothing more; what its kernel still had doesn't matter here.
  if (!alive(*which, side)) return;
  const std::size_t bytes = what->kind == item_kind::frame ? what->bytes.size() : 40;
  const duration line = network_.occupy(sender.member, attempt == 0 ? bytes : segment);
  const bool path_back = network_.passes(receiver.member, sender.member);
  for (std::size_t left = what->segments_left; left > 0; --left)
    if (network_.passes(sender.member, receiver.member) && path_back) --what->segments_left;
  const auto on_link = network_.cross_link(sender.member, receiver.member, bytes);
  if (on_link) network_.cross_link(receiver.member, sender.member, 0);  // TCP's acknowledgement.
  const duration time = line + network_.draw_latency() + on_link.value_or(duration::zero());
  if (what->segments_left > 0 || !on_link ||
      hosts_.at(side == 0 ? which->to : which->from) == presence::unreachable) {
    what->segments_left = std::max<std::size_t>(what->segments_left, 1);
    ++counters_.retries;
    clock_.after(doubled(segment_timeout, attempt),
                 [this, which, side, what, attempt] { transmit(which, side, what, attempt + 1); });
    return;
  }
  what->through = true;
  what->through_at = clock_.now() + time;
  deliver_in_order(which, side);
}

void streams::deliver_in_order(const connection_ptr& which, int side) {
  end& sender = which->ends[side];
  while (!sender.outgoing.empty() && sender.outgoing.front()->through) {
    const auto what = std::move(sender.outgoing.front());
    sender.outgoing.pop_front();
    sender.last_arrival = std::max({sender.last_arrival, what->through_at, clock_.now()});
    clock_.at(sender.last_arrival, [this, which, side, what] { arrive(which, side, *what); });
  }
}

void streams::arrive(const connection_ptr& which, int side, item& what) {
  const int other = 1 - side;
  end& receiver = which->ends[other];
  if (which->is_broken) return;
  if (!alive(*which, other)) {
    if (hosts_.at(side == 0 ? which->to : which->from) == presence::port_closed) {
      reset_other(which, other);
    }
    return;
  }
  switch (what.kind) {
    case item_kind::accept:
      return accept(which);
    case item_kind::end:
      return end_side(which, other, {});
    case item_kind::frame:
      break;
  }
  if (!receiver.listening) return;
  ++counters_.frames;
  hosts_.deliver(receiver.member, 0, [this, which, other, bytes = std::move(what.bytes)] {
    const end& at = which->ends[other];
    if (at.listening) user_.on_frame(at.member, at.id, bytes);
  });
}

void streams::accept(const connection_ptr& which) {
  end& acceptor = which->ends[1];
  if (accepted_so_far_.size() <= acceptor.member) accepted_so_far_.resize(acceptor.member + 1UL);
  const std::uint64_t number = ++accepted_so_far_[acceptor.member];
  acceptor.id = swim::stream_id{number | swim::accepted_stream_bit};
  acceptor.listening = true;
  ends_[{acceptor.member, acceptor.id}] = {which, 1};
  expire_after(which, 1, accepted_deadline_);
  ++counters_.accepted;
  hosts_.deliver(acceptor.member, 0, [this, which] {
    const end& at = which->ends[1];
    if (at.listening) user_.on_accepted(at.member, at.id, which->from);
  });
}

void streams::end_side(const connection_ptr& which, int side, std::error_code error) {
  end& at = which->ends[side];
  if (!at.listening || !alive(*which, side)) return;
  // The end is reported after the earlier frames; a paused process learns it when it wakes.
  hosts_.deliver(at.member, 0, [this, which, side, error] {
    end& from_events = which->ends[side];
    if (!std::exchange(from_events.listening, false)) return;
    ends_.erase({from_events.member, from_events.id});
    user_.on_ended(from_events.member, from_events.id, error);
  });
}

void streams::reset_other(const connection_ptr& which, int side) {
  const end& from = which->ends[side];
  const end& to = which->ends[1 - side];
  if (to.member == 0 || from.member == 0) return;
  const duration time = network_.draw_latency();
  if (!network_.passes(from.member, to.member)) return;
  ++counters_.reset;
  clock_.after(time, [this, which, side] {
    end_side(which, 1 - side, std::make_error_code(std::errc::connection_reset));
  });
}

void streams::close_other(const connection_ptr& which, int side, unsigned attempt) {
  constexpr unsigned max_attempts = 8;  // Linux's tcp_orphan_retries.
  const end& from = which->ends[side];
  const end& to = which->ends[1 - side];
  if (!to.listening || attempt == max_attempts ||
      hosts_.at(side == 0 ? which->from : which->to) == presence::unreachable)
    return;
  const auto on_link = network_.passes(from.member, to.member)
                           ? network_.cross_link(from.member, to.member, 0)
                           : std::nullopt;
  if (!on_link) {
    return clock_.after(doubled(segment_timeout, attempt),
                        [this, which, side, attempt] { close_other(which, side, attempt + 1); });
  }
  clock_.at(std::max(clock_.now() + network_.draw_latency() + *on_link, from.last_arrival),
            [this, which, side] { end_side(which, 1 - side, {}); });
}

void streams::expire_after(const connection_ptr& which, int side, duration deadline) {
  clock_.after(deadline, [this, which, side] {
    if (!which->ends[side].listening || which->ends[side].is_watch || !alive(*which, side)) return;
    ++counters_.timed_out;
    end_side(which, side, make_error_code(errc::timed_out));
    reset_other(which, side);
  });
}

bool streams::alive(const connection& which, int side) const noexcept {
  const end& at = which.ends[side];
  return at.member != 0 && hosts_.running(at.member) &&
         hosts_.process_number(at.member) == at.process_number;
}

}  // namespace lifering::sim
