#include "balancer/messages.hpp"

#include <algorithm>

#include "balancer/balancer.pb.h"

namespace lifering::balancer_detail {
namespace {

std::uint64_t to_thousandths(double value) {
  return static_cast<std::uint64_t>(std::clamp(value * 1000, 0.0, 1e19));
}

double from_thousandths(std::uint64_t value) {
  return static_cast<double>(value) / 1000;
}

}  // namespace

std::string encode(const offer_message& offer) {
  pb::Offer out;
  out.set_segment(offer.segment);
  out.set_fan_out(offer.fan_out);
  out.set_load(to_thousandths(offer.load));
  out.set_limit(to_thousandths(offer.limit));
  return out.SerializeAsString();
}

std::string encode(const reply_message& reply) {
  pb::Reply out;
  out.set_load(to_thousandths(reply.load));
  out.set_is_representative(reply.is_representative);
  out.set_accepts_offers(reply.accepts_offers);
  out.set_has_accepted(reply.has_accepted);
  out.set_large_load(to_thousandths(reply.large_load));
  out.set_pause_generation(reply.pause.generation);
  out.set_is_paused(reply.pause.is_paused);
  out.set_cost_generation(reply.cost.generation);
  out.set_cost_factor(to_thousandths(reply.cost.factor));
  out.set_is_warming_up(reply.is_warming_up);
  return out.SerializeAsString();
}

std::optional<offer_message> decode_offer(std::string_view bytes) {
  pb::Offer in;
  if (!in.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || in.fan_out() == 0)
    return std::nullopt;
  return offer_message{in.segment(), in.fan_out(), from_thousandths(in.load()),
                       from_thousandths(in.limit())};
}

std::optional<reply_message> decode_reply(std::string_view bytes) {
  pb::Reply in;
  if (!in.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) || in.cost_factor() == 0)
    return std::nullopt;
  reply_message reply{.load = from_thousandths(in.load()),
                      .is_representative = in.is_representative(),
                      .accepts_offers = in.accepts_offers(),
                      .has_accepted = in.has_accepted(),
                      .large_load = from_thousandths(in.large_load()),
                      .is_warming_up = in.is_warming_up()};
  // No later value could replace one whose generation is close to overflowing.
  if (std::max(in.pause_generation(), in.cost_generation()) > UINT64_MAX / 2) return reply;
  reply.pause = {in.pause_generation(), in.is_paused()};
  reply.cost = {in.cost_generation(),
                std::clamp(from_thousandths(in.cost_factor()), 1.0, move_cost::max_factor)};
  return reply;
}

}  // namespace lifering::balancer_detail
