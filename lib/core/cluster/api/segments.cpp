#include "internal/segments.hpp"

#include <algorithm>
#include <lifering/detail/throw_if.hpp>

#include "cluster/api/request.hpp"
#include "ring/claims.hpp"

namespace lifering {

using cluster_detail::cluster_driver;

unsigned count_shard_bits(const cluster& member, std::string_view user, unsigned max_bits) {
  const placement_options& placement = cluster_driver::of(member).options().placement;
  const auto reject = [user](const std::string& expected, const std::string& found) {
    throw_if(problem{errc::invalid_placement, std::string(user) + " requires " + expected +
                                                  ", but the cluster uses " + found});
  };
  if (placement.kind != placement_kind::slots) reject("the slots placement", placement.text());
  if (placement.hash != nullptr) reject("the default hash function", "a custom placement.hash");
  if (placement.segment_bits > max_bits) {
    reject("a placement.segment_bits of at most " + std::to_string(max_bits),
           std::to_string(placement.segment_bits));
  }
  return placement.segment_bits;
}

result<> claim_segments(const cluster& member, std::vector<std::uint32_t> segments,
                        bool claims_only) {
  auto& driver = cluster_driver::of(member);
  std::ranges::sort(segments);
  segments.erase(std::unique(segments.begin(), segments.end()), segments.end());
  const ring_node self{.name = driver.options().name,
                       .claims = {.segments = segments, .claims_only = claims_only}};
  throw_if(ring_detail::check_claims(driver.options().placement, self));
  const cluster_detail::claim_change change = [=](ring_claims& claims) {
    claims.segments = segments;
    claims.claims_only = claims_only;
  };
  const auto step = [change](cluster_driver& running, swim::command_id id) {
    running.claims().change(
        change, [&running, id](cluster_detail::outcome done) { running.complete(id, done); });
  };
  return make_request(driver, step).wait();
}

}  // namespace lifering
