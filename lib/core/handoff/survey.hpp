// Finds out that no peer has the segments that this member awaits, and, before it leaves, that no
// peer will send it any.
//
// A *round* polls all peers. If two rounds in a row find the same unchanged view everywhere, a
// segment that the first did not find moving is nowhere but with its owner. That holds for all
// members, so one surveys, and tells the others. The cost of a crash is thus linear in the members.
#pragma once

#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>

#include "handoff/holdings.hpp"
#include "handoff/sender.hpp"

namespace lifering::handoff_detail {

class survey {
 public:
  survey(context& shared, side_tracker& sides, holdings& held, const sender& outgoing)
      : context_(shared), sides_(sides), held_(held), sender_(outgoing) {}

  void observe();
  /// Voids what earlier rounds have found. No conclusion is drawn for this member before
  /// `earliest`.
  void restart(instant earliest = {});
  /// A segment has become awaited, or there is a sign that one will arrive.
  void renew_patience() { waiting_since_ = context_.now; }

  pb::Report on_poll(const std::string& from, const pb::Poll& poll);
  /// Ignores the results of other calls.
  void on_result(std::uint64_t id, const query_result& result);
  void advance();
  instant next_deadline() const;

  /// Whether all peers have confirmed that they will send us nothing while we are draining.
  bool has_no_senders() const { return has_no_senders_; }

 private:
  /// The most members that one query tells of a conclusion.
  static constexpr std::size_t max_concluded = 32;

  /// What a round has found, if all members have responded with our view.
  struct findings {
    std::map<std::string, std::uint64_t> versions;
    segment_list moving;
  };
  using report_map = std::map<std::string, pb::Report>;

  pb::Report own_report() const;
  bool needs_conclusion() const { return held_.needs_conclusion() || sides_.has_outsiders(); }
  bool awaits_senders() const;
  bool may_leave_it_to_others() const;
  milliseconds interval() const;
  milliseconds stagger() const;
  void end_round(const report_map& reports, bool is_complete);
  std::optional<findings> evaluate(const report_map& reports) const;
  void conclude(const segment_list& moving);
  void announce(const report_map& reports, const segment_list& moving);

  context& context_;
  side_tracker& sides_;
  holdings& held_;
  const sender& sender_;
  std::uint64_t view_checksum_ = 0;
  std::uint64_t version_ = ++context_.last_id;
  view::member self_{};
  std::uint64_t round_ = 0;  ///< The id of the pending poll, or 0.
  instant next_round_at_{};
  instant others_survey_until_{};
  instant earliest_conclusion_{};
  instant waiting_since_{};
  std::optional<findings> previous_;
  bool has_no_senders_ = false;
};

}  // namespace lifering::handoff_detail
