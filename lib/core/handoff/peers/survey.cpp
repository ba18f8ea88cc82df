#include "handoff/peers/survey.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <set>
#include <utility>

namespace lifering::handoff_detail {
namespace {

/// A poll about this many segments normally fits into one datagram, and its report into the
/// smallest.
constexpr std::size_t segments_per_round = 640;
constexpr std::size_t max_rounds = 8;
constexpr std::size_t max_partners = 12;
constexpr std::size_t max_witnesses = 3;
/// A member that has got a segment this long ago is known to all, and has a keeper that names it.
constexpr milliseconds partner_time{30'000};
/// How long after a failure a missing segment is unlikely to be on its way.
constexpr milliseconds aftermath{5000};
/// How long a heal waits until all members see each other.
constexpr milliseconds heal_patience{3000};

finding finding_in(const pb::Report& report, std::size_t index) {
  if (index / 4 >= report.findings().size()) return finding::unsettled;
  const unsigned four = static_cast<std::uint8_t>(report.findings()[index / 4]);
  return static_cast<finding>(four >> (index % 4 * 2) & 3U);
}

}  // namespace

// News.

void survey::observe(const roster::news& news) {
  const view& cluster = context_.cluster;
  std::uint64_t checksum = cluster.ring_checksum;
  const auto add = [&checksum](const std::string& name, std::uint64_t epoch) {
    checksum += (crc32(name) * std::uint64_t{0x9e37'79b9'7f4a'7c15} + 1) * (2 * epoch + 1);
  };
  add(context_.self, cluster.self.epoch);
  for (const auto& [name, peer] : cluster.peers)
    add(name, peer.epoch);
  if (std::exchange(view_checksum_, checksum) != checksum) version_ = ++context_.last_id;

  const view::member before = std::exchange(self_, cluster.self);
  const bool has_new_record =
      before.phase != self_.phase || before.incarnation != self_.incarnation;
  if (has_new_record) has_no_senders_ = false;
  if (news.has_failure) failure_at_ = context_.now;
  // In a rollout, the best time for another round is just after a member has gone.
  const bool has_held_up = news.has_departure && (!rounds_.empty() || lacked_report_);
  // A member that has gone may have passed a segment on since it reported.
  if (has_new_record || news.has_departure) rounds_.clear();
  if (has_new_record || news.has_departure) hurry();
  if (has_held_up) next_round_at_ = context_.now;
}

void survey::on_doubt(instant earliest) {
  version_ = ++context_.last_id;
  earliest_trust_ = std::max(earliest_trust_, earliest);
  failure_at_ = context_.now;
  rounds_.clear();
  witness_calls_.clear();
  hurry();
}

void survey::on_silence(instant since) {
  on_doubt();
  silent_since_ = std::min(silent_since_.value_or(since), since);
  next_witness_at_ = context_.now;
  next_round_at_ = context_.now + 10 * retry_delay;  // A witness usually makes it needless.
}

void survey::on_evidence() {
  evidence_known_at_ = context_.now + retry_delay;
  hurry();
}

/// In a large cluster, many owners poll at the same time, and news takes longer to spread.
void survey::hurry() {
  const auto peers = std::ssize(context_.cluster.peers);
  const bool is_urgent = failure_at_ > context_.now - aftermath || awaits_senders();
  interval_ = is_urgent ? milliseconds(std::min<std::ptrdiff_t>(peers * peers / 40, 300))
                        : milliseconds(std::min<std::ptrdiff_t>(10 * peers, 2000));
  const instant soon = context_.now + (awaits_senders() ? milliseconds(0) : interval_);
  next_round_at_ = next_round_at_ > context_.now ? std::min(next_round_at_, soon) : soon;
}

// Reporting.

finding survey::find(std::uint32_t segment, const std::string& requester,
                     const pb::Poll& poll) const {
  const slot& at = held_[segment];
  const std::string_view owner = context_.cluster.owner_of(segment);
  if (owner != requester) return finding::unsettled;
  if (at.holds() || at.transit != 0) return finding::held;
  const bool may_be_elsewhere =
      at.given_to != 0 && at.given_to != poll.process() && !roster_.has_failed(at.given_to);
  if (may_be_elsewhere && context_.now <= at.given_at + milliseconds(poll.window()))
    return finding::unsettled;
  const bool is_news =
      at.has_backup() && at.feeder != poll.process() && at.shown_to != poll.process();
  return is_news && !mover_.is_cut_off_from(owner) ? finding::backup : finding::nothing;
}

/// The present peer that may have the segment, as far as we know, or 0.
process_id survey::partner_for(std::uint32_t segment) const {
  const slot& at = held_[segment];
  const bool was_given = at.transit != 0 || context_.now < at.given_at + partner_time;
  for (const process_id each : {at.feeder, was_given ? at.given_to : 0}) {
    if (each != 0 && roster_.name_of(each) != nullptr) return each;
  }
  return 0;
}

void survey::add_findings(const std::string& from, const pb::Poll& poll, pb::Report& report) {
  std::string& findings = *report.mutable_findings();
  std::set<process_id> partners;
  std::uint64_t number = 0;
  std::size_t index = 0;
  for (const std::uint32_t step : poll.segments()) {
    number += step / 2;
    if (number >= held_.size() || index == segments_per_round) break;
    const auto segment = static_cast<std::uint32_t>(number);
    finding found = find(segment, from, poll);
    if (found == finding::backup && step % 2 != 0) mover_.show(segment);
    if (const process_id partner = partner_for(segment);
        partner != 0 && partner != poll.process()) {
      if (partners.size() < max_partners) partners.insert(partner);
      if (!partners.contains(partner)) found = std::max(found, finding::unsettled);
    }
    if (index % 4 == 0) findings += '\0';
    findings.back() =
        static_cast<char>(findings.back() | std::to_underlying(found) << (index++ % 4 * 2));
  }
  report.mutable_partners()->Add(partners.begin(), partners.end());
}

/// Version 0.2 asks for everything that is on its way anywhere.
void survey::add_moving(pb::Report& report) const {
  for (std::uint32_t segment = 0; segment < held_.size(); ++segment) {
    const slot& at = held_[segment];
    const bool is_orphan = at.has_backup() && roster_.has_failed(at.feeder);
    if (at.transit != 0 || (!at.is_owned && (at.holds() || is_orphan))) report.add_moving(segment);
  }
  report.set_has_too_many(report.moving_size() > max_listed);
  if (report.has_too_many()) report.clear_moving();
}

pb::Report survey::on_poll(const std::string& from, const pb::Poll& poll) {
  pb::Report report;
  report.set_view(view_checksum_);
  report.set_version(version_);
  report.set_tag(context_.tag);
  report.set_keeps_backups(context_.has_backups);
  report.set_known_for(static_cast<std::uint64_t>(roster_.known_for(poll.process()).count()));
  poll.has_links() ? add_findings(from, poll, report) : add_moving(report);
  // With an outdated record of the requester, we might yet put it into our ring.
  const auto peer = context_.cluster.peers.find(from);
  const bool is_outdated =
      peer == context_.cluster.peers.end() || peer->second.incarnation < poll.incarnation();
  bool is_sending = false;
  const process_id requester = roster_.process_named(from);
  for (std::uint32_t segment = 0; !held_.has_segments(from) && segment < held_.size(); ++segment)
    is_sending |= held_[segment].transit != 0 && held_[segment].given_to == requester;
  report.set_may_send(is_outdated || held_.has_segments(from) || is_sending);
  return report;
}

// Asking.

bool survey::awaits_senders() const {
  return self_.phase == member_phase::draining && !has_no_senders_;
}

pb::Poll survey::own_poll() const {
  pb::Poll poll;
  poll.set_has_links(true);
  poll.set_process(process_of(context_.self, self_.epoch));
  poll.set_window(static_cast<std::uint32_t>(context_.bounds.round.count()));
  if (awaits_senders()) poll.set_incarnation(self_.incarnation);
  return poll;
}

instant survey::next_deadline() const {
  if (context_.cluster.is_isolated) return instant::max();
  const bool needs_round = rounds_.empty() && (held_.awaited() > 0 || awaits_senders());
  const instant round_at =
      lacked_report_ ? next_round_at_ : std::min(next_round_at_, evidence_known_at_);
  return std::min(needs_round ? round_at : instant::max(),
                  silent_since_ ? next_witness_at_ : instant::max());
}

void survey::advance() {
  if (std::exchange(held_.has_new_wait, false) && !silent_since_) hurry();
  if (context_.now < next_deadline()) return;
  if (silent_since_ && context_.now >= next_witness_at_) ask_witnesses();
  if (context_.now >= next_deadline()) begin_rounds();
}

/// Our keys can have been taken only if every member has declared us failed, so one peer that has
/// not done so ends the doubt. Each gets a separate query, so that none delays the others.
void survey::ask_witnesses() {
  const auto& peers = context_.cluster.peers;
  if (held_.awaited() == 0 || peers.empty()) return silent_since_.reset();
  next_witness_at_ = context_.now + 10 * retry_delay;
  for (std::size_t asked = 0; asked < std::min(max_witnesses, peers.size()); ++asked) {
    const auto next = peers.upper_bound(last_witness_);
    last_witness_ = (next != peers.end() ? next : peers.begin())->first;
    witness_calls_.push_back(context_.send(topic::survey, {last_witness_},
                                           own_poll().SerializeAsString(), context_.bounds.round));
  }
}

void survey::begin_rounds() {
  evidence_known_at_ = instant::max();
  std::vector<round> planned{{context_.now, ++context_.last_id}};
  for (std::uint32_t left = held_.size(); left > 0; --left) {
    if (held_[next_segment_].wait != 0) {
      const segment_list& last = planned.back().segments;
      if (last.size() == segments_per_round || (!last.empty() && last.back() > next_segment_)) {
        if (planned.size() == max_rounds) break;
        planned.push_back({context_.now, context_.last_id});
      }
      planned.back().segments.push_back(next_segment_);
    }
    next_segment_ = (next_segment_ + 1) % held_.size();
  }
  std::vector<std::string> peers;
  for (const auto& [name, peer] : context_.cluster.peers)
    peers.push_back(name);
  const milliseconds longest(50 + 10 * std::min<std::size_t>(peers.size(), 200));
  interval_ = std::min(2 * interval_ + milliseconds(1), longest);
  for (round& each : planned) {
    pb::Poll poll = own_poll();
    for (std::uint32_t previous = 0; const std::uint32_t segment : each.segments)
      poll.add_segments(2 * (segment - std::exchange(previous, segment)) +
                        held_[segment].wants_backups);
    if (peers.empty()) {
      end_round(each, {});
    } else {
      rounds_.emplace(
          context_.send(topic::survey, peers, poll.SerializeAsString(), context_.bounds.round),
          std::move(each));
    }
  }
}

// Concluding.

void survey::on_result(std::uint64_t id, const query_result& result) {
  if (const auto ended = rounds_.extract(id)) return end_round(ended.mapped(), result);
  pb::Report report;
  if (std::erase(witness_calls_, id) == 0 || !silent_since_ || result.responses.empty() ||
      !report.ParseFromString(result.responses.begin()->second))
    return;
  if (std::cmp_less_equal(report.known_for(), (context_.now - *silent_since_).count())) return;
  silent_since_.reset();
  held_.revise(trust::paused, trust::sure);
}

/// Whether every member that is known to have had one of the segments has responded.
bool survey::has_asked_all(const report_map& reports, const query_result& result) const {
  const auto has_responded = [&](process_id process) {
    const std::string* const name = roster_.name_of(process);
    return name != nullptr &&
           (reports.contains(*name) || std::ranges::contains(result.declined, *name));
  };
  return std::ranges::all_of(reports, [&](const auto& each) {
    return std::ranges::all_of(each.second.partners(), has_responded);
  });
}

/// Version 0.2 reports only what it has now. It takes two rounds with one view to rule out a move.
std::vector<finding> survey::combine(const round& ended, const report_map& reports) {
  std::vector<finding> all(ended.segments.size());
  legacy_findings found{.ended = ++context_.last_id};
  bool has_too_many = false;
  bool has_one_view = true;
  for (const auto& [name, report] : reports) {
    found.versions.emplace(name, report.version());
    has_one_view &= report.view() == view_checksum_;
    has_too_many |= report.has_too_many();
    found.moving.insert(found.moving.end(), report.moving().begin(), report.moving().end());
    for (std::size_t index = 0; report.tag() != 0 && index < all.size(); ++index)
      all[index] = std::max(all[index], finding_in(report, index));
  }
  if (std::ranges::all_of(reports, [](const auto& each) { return each.second.tag() != 0; }))
    return all;

  const bool is_usable = has_one_view && !has_too_many;
  const bool is_unchanged = is_usable && legacy_ && legacy_->versions == found.versions;
  const bool is_second = is_unchanged && legacy_->ended < ended.id;
  for (std::size_t index = 0; index < all.size(); ++index) {
    const std::uint32_t segment = ended.segments[index];
    if (has_too_many || std::ranges::contains(found.moving, segment)) all[index] = finding::held;
    if (!is_second || std::ranges::contains(legacy_->moving, segment))
      all[index] = std::max(all[index], finding::unsettled);
  }
  if (is_second || !is_unchanged) legacy_ = is_usable ? std::optional(found) : std::nullopt;
  return all;
}

void survey::end_round(const round& ended, const query_result& result) {
  const milliseconds longest_in_drain = 2 * retry_delay + milliseconds(2 * result.responses.size());
  next_round_at_ =
      context_.now + (awaits_senders() ? std::min(interval_, longest_in_drain) : interval_);
  report_map reports;
  bool is_complete = result.unresponsive.empty();
  for (const auto& [name, bytes] : result.responses)
    is_complete = reports[name].ParseFromString(bytes) && is_complete;
  const auto is_true_of_all = [&reports](auto test) {
    return std::ranges::all_of(reports, [&test](const auto& each) { return test(each.second); });
  };
  has_no_senders_ |= awaits_senders() && is_complete && !held_.has_segments(context_.self) &&
                     is_true_of_all([](const pb::Report& each) { return !each.may_send(); });

  const bool is_in_time =
      ended.began >= context_.resumed_at && context_.now <= ended.began + context_.bounds.round;
  const bool is_valid = is_complete && is_in_time && has_asked_all(reports, result);
  lacked_report_ = !is_valid;
  const bool has_equal_views =
      is_true_of_all([this](auto& each) { return each.view() == view_checksum_; });
  const std::vector<finding> all = combine(ended, reports);
  const std::size_t awaited_before = held_.awaited();
  for (std::size_t index = 0; index < all.size(); ++index) {
    const std::uint32_t segment = ended.segments[index];
    const slot& at = held_[segment];
    if (at.wait == 0 || at.wait > ended.id) continue;
    const bool has_open_question = !is_valid || (at.given_to != 0 && at.given_at >= ended.began &&
                                                 roster_.name_of(at.given_to) != nullptr);
    const finding least = at.transit != 0     ? finding::held
                          : has_open_question ? finding::unsettled
                                              : finding::nothing;
    decide(segment, std::max(all[index], least), has_equal_views);
  }
  if (held_.awaited() < awaited_before)
    next_round_at_ = context_.now;  // Others may not have been asked.
}

void survey::decide(std::uint32_t segment, finding found, bool has_equal_views) {
  slot& at = held_[segment];
  if (found == finding::held || found == finding::backup) at.waiting_since = context_.now;
  const milliseconds waited = context_.time_since(at.waiting_since);
  if (found == finding::backup && !std::exchange(at.wants_backups, true))
    next_round_at_ = context_.now;
  at.wants_backups |= waited >= max_silence / 2;
  if (at.live) held_.set_rival(segment, found == finding::held);
  // During a heal, the other side's holder may not have returned yet.
  const bool awaits_returns =
      at.live && roster_.has_lost_peers() &&
      (context_.now < earliest_trust_ || (!has_equal_views && waited < heal_patience));
  if ((found == finding::nothing && !awaits_returns) || waited >= max_silence)
    held_.conclude(segment);
}

}  // namespace lifering::handoff_detail
