#include "handoff/survey.hpp"

#include <algorithm>
#include <iterator>
#include <lifering/ring/hash.hpp>
#include <utility>

namespace lifering::handoff_detail {

void survey::observe() {
  const view& cluster = context_.cluster;
  std::uint64_t checksum = cluster.ring_checksum;
  const auto add = [&checksum](const std::string& name, std::uint64_t epoch) {
    checksum += (crc32(name) * std::uint64_t{0x9e37'79b9'7f4a'7c15} + 1) * (2 * epoch + 1);
  };
  add(context_.self, cluster.self.epoch);
  for (const auto& [name, peer] : cluster.peers)
    add(name, peer.epoch);
  const view::member before = std::exchange(self_, cluster.self);
  const bool has_new_record =
      before.phase != self_.phase || before.incarnation != self_.incarnation;
  if (has_new_record) {
    has_no_senders_ = false;
    round_ = 0;
  }
  if (std::exchange(view_checksum_, checksum) != checksum) restart();
}

void survey::restart(instant earliest) {
  version_ = ++context_.last_id;
  round_ = 0;
  earliest_conclusion_ = std::max(earliest_conclusion_, earliest);
  next_round_at_ = context_.now + (awaits_senders() ? milliseconds(0) : stagger());
}

milliseconds survey::interval() const {
  return milliseconds(50 + context_.cluster.peers.size());
}

/// Members begin in the order of their names, so that one's poll usually stops the others.
milliseconds survey::stagger() const {
  const auto& peers = context_.cluster.peers;
  if (peers.empty()) return milliseconds(0);
  return milliseconds(20 + 4 * std::distance(peers.begin(), peers.lower_bound(context_.self)));
}

bool survey::awaits_senders() const {
  return self_.phase == member_phase::draining && !has_no_senders_;
}

/// A member gives up only on the evidence of its own rounds.
bool survey::may_leave_it_to_others() const {
  return !held_.needs_conclusion() || context_.time_since(waiting_since_) < max_silence / 2;
}

pb::Report survey::own_report() const {
  pb::Report report;
  report.set_view(view_checksum_);
  report.set_version(version_);
  report.set_awaits_conclusion(needs_conclusion() && context_.now >= earliest_conclusion_);
  const std::optional<segment_list> moving = sender_.moving();
  if (moving) report.mutable_moving()->Add(moving->begin(), moving->end());
  report.set_has_too_many(!moving);
  return report;
}

pb::Report survey::on_poll(const std::string& from, const pb::Poll& poll) {
  if (std::ranges::find(poll.concluded(), version_) != poll.concluded().end())
    conclude({poll.moving().begin(), poll.moving().end()});
  const bool is_surveying = round_ != 0 || previous_;
  if (from < context_.self || !is_surveying)
    others_survey_until_ = context_.now + 2 * interval() + stagger();
  pb::Report report = own_report();
  // With an outdated record of the requester, we might yet put it into our ring.
  const auto peer = context_.cluster.peers.find(from);
  const bool is_outdated =
      peer == context_.cluster.peers.end() || peer->second.incarnation < poll.incarnation();
  report.set_may_send(is_outdated || held_.has_segments(from) || sender_.is_sending_to(from));
  return report;
}

instant survey::next_deadline() const {
  if (round_ != 0 || (!needs_conclusion() && !awaits_senders())) return instant::max();
  if (awaits_senders()) return next_round_at_;
  const instant next = std::max(next_round_at_, earliest_conclusion_);
  return may_leave_it_to_others() ? std::max(next, others_survey_until_) : next;
}

void survey::advance() {
  if (context_.now < next_deadline()) {
    if (round_ == 0 && context_.now >= next_round_at_) previous_.reset();
    return;
  }
  std::vector<std::string> peers;
  for (const auto& [name, peer] : context_.cluster.peers)
    peers.push_back(name);
  if (peers.empty()) return end_round({{context_.self, own_report()}}, /*is_complete=*/true);
  pb::Poll poll;
  poll.set_incarnation(self_.incarnation);
  const milliseconds timeout = milliseconds(1000) + interval();
  round_ = context_.send(topic::survey, std::move(peers), poll.SerializeAsString(), timeout);
}

void survey::on_result(std::uint64_t id, const query_result& result) {
  if (id != round_) return;
  report_map reports{{context_.self, own_report()}};
  bool is_complete = result.unresponsive.empty();
  for (const auto& [name, bytes] : result.responses)
    is_complete = reports[name].ParseFromString(bytes) && is_complete;
  end_round(reports, is_complete);
}

void survey::end_round(const report_map& reports, bool is_complete) {
  round_ = 0;
  next_round_at_ = context_.now + (awaits_senders() ? retry_delay + interval() / 4 : interval());
  bool has_senders = !is_complete;
  std::vector<std::string> witnesses;
  for (const auto& [name, report] : reports) {
    witnesses.push_back(name);
    has_senders = has_senders || report.may_send();
    const auto is_awaited = [this](std::uint32_t segment) { return held_.awaits(segment); };
    if (report.has_too_many() || std::ranges::any_of(report.moving(), is_awaited)) renew_patience();
  }
  has_no_senders_ = has_no_senders_ || !has_senders;

  std::optional<findings> found = is_complete ? evaluate(reports) : std::nullopt;
  if (found && previous_ && previous_->versions == found->versions) {
    announce(reports, previous_->moving);
    found.reset();
  } else if (found) {
    next_round_at_ = context_.now;
  } else if (held_.needs_conclusion() && context_.time_since(waiting_since_) >= max_silence) {
    held_.conclude({}, side_of(witnesses));
  }
  previous_ = std::move(found);
}

std::optional<survey::findings> survey::evaluate(const report_map& reports) const {
  findings found;
  for (const auto& [name, report] : reports) {
    found.versions.emplace(name, report.version());
    found.moving.insert(found.moving.end(), report.moving().begin(), report.moving().end());
    if (report.view() != view_checksum_ || report.has_too_many() ||
        std::ssize(found.moving) > max_listed)
      return std::nullopt;
  }
  return found;
}

void survey::conclude(const segment_list& moving) {
  held_.conclude(moving);
  if (moving.empty()) sides_.admit_peers();
}

void survey::announce(const report_map& reports, const segment_list& moving) {
  pb::Poll poll;
  poll.mutable_moving()->Add(moving.begin(), moving.end());
  std::vector<std::string> recipients;
  const auto send = [&] {
    context_.send(topic::survey, std::exchange(recipients, {}), poll.SerializeAsString(),
                  milliseconds(1000));
    poll.clear_concluded();
  };
  for (const auto& [name, report] : reports) {
    if (!report.awaits_conclusion()) continue;
    if (name == context_.self) {
      conclude(moving);
      continue;
    }
    recipients.push_back(name);
    poll.add_concluded(report.version());
    if (recipients.size() == max_concluded) send();
  }
  if (!recipients.empty()) send();
}

}  // namespace lifering::handoff_detail
