// Finds out that no peer has anything of a segment that this member awaits or doubts, and, before
// it leaves, that no peer will send it any.
//
// A *round* polls all peers about some segments. Whoever had a segment when the round began says
// so, even if it has passed it on since. So one round suffices, and each segment waits only for
// what concerns it.
#pragma once

#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "handoff/peers/mover.hpp"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

/// What a member says about a segment, in increasing precedence.
enum class finding : std::uint8_t {
  nothing,
  backup,     ///< It has a backup that the requester lacks.
  unsettled,  ///< Its ring has another owner, or it has only just passed the segment on.
  held,       ///< It has a live copy or a token.
};

class survey {
 public:
  survey(context& shared, const roster& peers, holdings& held, mover& outgoing)
      : context_(shared), roster_(peers), held_(held), mover_(outgoing) {}

  void observe(const roster::news& news);
  /// Voids what earlier rounds have found. No doubt ends before `earliest`.
  void on_doubt(instant earliest = {});
  /// Our peers have heard nothing from us for a while since then, and may have declared us failed.
  void on_silence(instant since);
  /// A backup that we have asked for has arrived.
  void on_evidence();

  pb::Report on_poll(const std::string& from, const pb::Poll& poll);
  /// Ignores the results of other calls.
  void on_result(std::uint64_t id, const query_result& result);
  void advance();
  instant next_deadline() const;

  /// Whether all peers have confirmed that they will send us nothing while we are draining.
  bool has_no_senders() const { return has_no_senders_; }

 private:
  using report_map = std::map<std::string, pb::Report>;

  struct round {
    instant began;
    std::uint64_t id;  ///< Greater than the waits that it can end.
    segment_list segments{};
  };

  /// What members of version 0.2 have reported, all with our view.
  struct legacy_findings {
    std::map<std::string, std::uint64_t> versions{};
    segment_list moving{};
    std::uint64_t ended = 0;  ///< An id from when their round ended.
  };

  /// Makes the next round begin soon.
  void hurry();

  finding find(std::uint32_t segment, const std::string& requester, const pb::Poll& poll) const;
  process_id partner_for(std::uint32_t segment) const;
  void add_findings(const std::string& from, const pb::Poll& poll, pb::Report& report);
  void add_moving(pb::Report& report) const;

  pb::Poll own_poll() const;
  bool awaits_senders() const;
  void begin_rounds();
  void end_round(const round& ended, const query_result& result);
  std::vector<finding> combine(const round& ended, const report_map& reports);
  bool has_asked_all(const report_map& reports, const query_result& result) const;
  void decide(std::uint32_t segment, finding found, bool has_equal_views);
  void ask_witnesses();

  context& context_;
  const roster& roster_;
  holdings& held_;
  mover& mover_;
  std::uint64_t view_checksum_ = 0;
  std::uint64_t version_ = ++context_.last_id;
  view::member self_{};

  std::map<std::uint64_t, round> rounds_;  ///< Those that are pending, by their calls.
  std::uint32_t next_segment_ = 0;
  instant next_round_at_{};
  milliseconds interval_{};
  bool lacked_report_ = false;  ///< In the last round.
  /// Set if a backup has arrived since that round began: when its keeper should know so.
  instant evidence_known_at_ = instant::max();
  instant earliest_trust_{};
  std::optional<instant> failure_at_;
  std::optional<legacy_findings> legacy_;
  bool has_no_senders_ = false;

  std::optional<instant> silent_since_;
  std::vector<std::uint64_t> witness_calls_;
  std::string last_witness_;
  instant next_witness_at_{};
};

}  // namespace lifering::handoff_detail
