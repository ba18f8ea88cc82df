#include "handoff/peers/codec.hpp"

#include <algorithm>
#include <utility>

namespace lifering::handoff_detail {
namespace {

/// A stamp must be able to increase.
std::uint64_t valid_stamp(std::uint64_t stamp) {
  return std::min(stamp, std::uint64_t{1} << 62);
}

}  // namespace

void encode(const version_vector& clock, pb::Clock& out) {
  for (const version_vector::span& each : clock.spans) {
    for (const std::uint64_t number : {each.term, each.stamp, each.confirmed})
      out.add_spans(number);
  }
  out.set_floor(clock.floor);
}

void encode(const history& past, pb::Copy& out) {
  encode(past.clock, *out.mutable_clock());
  out.set_term(past.term);
  for (const history::erasure& each : past.erasures) {
    for (const std::uint64_t number : {each.key, each.at.term, each.at.stamp})
      out.add_erasures(number);
  }
  if (past.forgotten.stamp != 0) {
    out.mutable_forgotten()->set_term(past.forgotten.term);
    out.mutable_forgotten()->set_stamp(past.forgotten.stamp);
  }
  out.set_created_at(past.created_at.count());
  out.set_lost_at(past.lost_at.count());
  out.set_side(past.side);
  out.set_is_doubted(past.is_doubted);
}

void encode(const std::string& key, const record& object, pb::Object& out) {
  out.set_key(key);
  out.set_value(object.bytes);
  out.set_used_at(object.used_at.count());
  out.set_term(object.dots.changed.term);
  out.set_stamp(object.dots.changed.stamp);
  if (object.dots.born == object.dots.changed) return;
  out.set_born_term(object.dots.born.term);
  out.set_born_stamp(object.dots.born.stamp);
}

void encode(const change& made, pb::Change& out) {
  const record none{.dots = {made.at, made.at}};
  out.set_segment(made.segment);
  encode(made.key, made.object ? *made.object : none, *out.mutable_object());
  out.set_is_absent(!made.object);
  out.set_erases(made.erases);
}

version_vector decode(const pb::Clock& in) {
  version_vector clock{.floor = valid_stamp(in.floor())};
  for (int at = 0; at + 3 <= in.spans_size() && clock.spans.size() < clock.max_terms; at += 3)
    clock.spans.push_back({in.spans(at), valid_stamp(in.spans(at + 1)), in.spans(at + 2)});
  return clock;
}

history decode(const pb::Copy& in, const peer_clock& sender, instant now) {
  history past{.clock = decode(in.clock()),
               .term = in.term(),
               .forgotten = {in.forgotten().term(), in.forgotten().stamp()},
               .created_at = sender.local(in.created_at(), now),
               .lost_at = sender.local(in.lost_at(), now),
               .side = in.side(),
               .is_doubted = in.is_doubted()};
  for (int at = 0; at + 3 <= in.erasures_size() && past.erasures.size() < past.max_erasures;
       at += 3)
    past.erasures.push_back({in.erasures(at), {in.erasures(at + 1), in.erasures(at + 2)}});
  return past;
}

change decode(pb::Object& in, const peer_clock& sender, instant now) {
  const dot changed{in.term(), valid_stamp(in.stamp())};
  const dot born = in.born_stamp() != 0 ? dot{in.born_term(), in.born_stamp()} : changed;
  return {
      .key = std::move(*in.mutable_key()),
      .object =
          record{{born, changed}, sender.local(in.used_at(), now), std::move(*in.mutable_value())},
      .modifies = true,
      .at = changed};
}

change decode(pb::Change& in, const peer_clock& sender, instant now) {
  change made = decode(*in.mutable_object(), sender, now);
  made.segment = in.segment();
  made.erases = in.erases();
  if (in.is_absent()) made.object.reset();
  return made;
}

}  // namespace lifering::handoff_detail
