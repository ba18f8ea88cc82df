#include "balancer/machine.hpp"

#include <algorithm>
#include <lifering/ring/claims.hpp>
#include <utility>

#include "balancer/assignment.hpp"

namespace lifering::balancer_detail {
namespace {

/// Two waits double each time that they prove too short: the one for a cache to warm, and the one
/// before an evacuation. They are halved again after this many rounds in which neither was needed.
/// Otherwise they would reach their maximum over the months.
/// Evidence: the test "an hour after repeated bursts, a member sheds its small tenants sooner
/// again".
constexpr unsigned rounds_until_shorter_waits = 720;

}  // namespace

machine::machine(std::string name, const balancer_options& options, base::rng random)
    : name_(std::move(name)), options_(options), cluster_(name_, options.min_load, random) {}

// The operator's pause.

question machine::make_pause_query(std::vector<std::string> peers) {
  return {std::string(topic), "", cluster_.sample(std::move(peers))};
}

bool machine::learn_pause_command(const query_result& replies) {
  bool has_learned = false;
  for (const auto& [name, payload] : replies.responses) {
    const auto reply = decode_reply(payload);
    if (!reply) continue;
    pause_ = std::max(pause_, reply->pause);
    has_learned = true;
  }
  return has_learned;
}

// A round.

std::optional<question> machine::begin_round(const ring_table& ring,
                                             std::span<const segment_load> loads) {
  offers_.begin_round();
  const ring_node* self = ring.find(name_);
  if (takes_part_in_balancing(self)) {
    cluster_.update_weights(ring, *self);
  } else {
    offers_.forget_overload();
    evacuation_.cancel();
  }
  if (const auto report = own_.end_round(ring, loads, is_paused())) learn_from_arrivals(*report);
  if (self == nullptr) return std::nullopt;
  std::vector<std::string> peers = cluster_.next_to_poll(ring);
  if (peers.empty()) return std::nullopt;
  return question{std::string(topic), "", std::move(peers)};
}

void machine::learn_from_arrivals(const arrival_report& report) {
  const double fair_load = cluster_.fair_load();
  if (report.arrived > 0) move_cost_.note_arrival(report.arrived, report.measured, fair_load);
  backoff_.end_round(report.arrived / fair_load, report.missing / fair_load);

  uneventful_rounds_ =
      report.has_cold_cache || evacuation_.is_active() ? 0 : uneventful_rounds_ + 1;
  if (uneventful_rounds_ < rounds_until_shorter_waits) return;
  uneventful_rounds_ = 0;
  own_.shorten_cache_wait();
  evacuation_.shorten_wait();
}

std::optional<question> machine::resume(const ring_table& ring, const query_result& replies) {
  if (const std::string* target = offers_.awaited_peer()) {
    const auto found = replies.responses.find(*target);
    offers_.note_reply(found != replies.responses.end() ? decode_reply(found->second)
                                                        : std::nullopt);
  } else {
    learn_pause_command(replies);
    plan(ring, read_reports(ring, replies));
  }
  if (is_paused()) return std::nullopt;
  const auto next = offers_.next_offer(ring);
  if (!next) return std::nullopt;
  return question{std::string(topic), encode(next->offer), {next->target}};
}

std::vector<peer_report> machine::read_reports(const ring_table& ring,
                                               const query_result& replies) {
  std::vector<peer_report> reports;
  for (const auto& [name, payload] : replies.responses) {
    const auto reply = decode_reply(payload);
    const ring_node* node = ring.find(name);
    if (!reply || node == nullptr) continue;
    cluster_.note_load(name, reply->load);
    move_cost_.learn(reply->cost);
    if (takes_part_in_balancing(node)) reports.push_back({node, *reply});
  }
  return reports;
}

void machine::plan(const ring_table& ring, std::span<const peer_report> reports) {
  if (!own_.has_measured()) return;
  if (!cluster_.update_usual_load(reports, own_.average_load(), backoff_.rejecting_rounds() == 0))
    return;
  if (is_paused()) return;

  const bool has_enough_load = own_.low_load() >= options_.min_load;
  offers_.update_overload();
  move_cost_.decay_if_stale(offers_.is_overloaded());
  // The evacuation comes first, so that we don't offer peers a segment that we no longer have. It
  // moves many segments, so it begins only if moves cause no extra load through cold caches.
  evacuation_.update(ring, options_.may_shed && move_cost_.is_free() && offers_.is_stuck());
  if (has_enough_load) offers_.plan(ring, reports, is_warming_up_);
  if (offers_.has_plans()) move_cost_.note_offers();
}

// Accepting offers, in which a peer asks us to take over or to share one of its segments.

bool machine::accepts_offers() const {
  // Each segment that we accept must be listed (claimed) in our member record, which has room for
  // `max_claimed_segments`. While we await a peer's response to our own offer, we keep one
  // entry free as a precaution, since sharing one of our segments needs an entry too.
  return own_.has_measured() && !is_paused() && !declines_keys_ &&
         backoff_.rejecting_rounds() == 0 &&
         own_.claims().size() + (offers_.awaited_peer() ? 1U : 0U) < max_claimed_segments;
}

/// Whether we may accept another segment with the load `share`, although requests for segments that
/// we accepted earlier have not reached us yet. If hardly any requests reach us at all, we may be
/// broken, so we accept only one segment at a time, or up to a fifth of our ideal load.
bool machine::may_accept_more(double share) const {
  if (cluster_.usual_load() == 0) return false;
  const double before = own_.awaited_load(), awaited = (before + share) / cluster_.fair_load();
  return backoff_.allows(awaited) &&
         (before == 0 || awaited < 0.2 || own_.proven_relative_load() > 0.2);
}

std::optional<std::string> machine::handle_query(const ring_table& ring, std::string_view from,
                                                 std::string_view payload) {
  if (payload.empty()) return make_reply(load(), false);
  const auto offer = decode_offer(payload);
  if (!offer || offer->segment >= ring.points()) return std::nullopt;

  const assignment source = assignment_of(ring, from, offer->segment);
  const bool is_valid =
      source.fan_out != 0 && !source.is_pinned &&
      std::max<std::uint64_t>(source.fan_out, offer->fan_out) <= options_.max_width;
  const bool is_new =
      assignment_of(ring, name_, offer->segment).fan_out == 0 && !own_.contains(offer->segment);
  // The sender chose us by a load that we reported earlier, so we check its limit again with our
  // current load. Otherwise many members could all move segments to the same idle member
  // simultaneously.
  const double share = offer->load / static_cast<double>(offer->fan_out);
  const bool has_room =
      own_.high_load(move_cost_.assumed_factor()) + share <= offer->limit && may_accept_more(share);
  const bool accepts = accepts_offers() && takes_part_in_balancing(ring.find(name_)) && is_valid &&
                       is_new && has_room;
  if (accepts) {
    own_.accept(*offer);
    offers_.note_accepted_segment();
    ++accepted_offers_;
  }
  return make_reply(own_.high_load(move_cost_.assumed_factor()), accepts);
}

std::string machine::make_reply(double load, bool has_accepted) const {
  // While we reject segments because their requests did not reach us, we may be broken and have
  // almost no load. Peers must then leave our load out of their average, or they would all consider
  // themselves overloaded.
  const bool is_representative =
      own_.has_measured() && !declines_keys_ && backoff_.rejecting_rounds() == 0;
  return encode(reply_message{load, is_representative, accepts_offers(), has_accepted,
                              own_.large_load(), pause_, move_cost_.latest(), is_warming_up_});
}

}  // namespace lifering::balancer_detail
