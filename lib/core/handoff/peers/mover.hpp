// Sends each owner the tokens that we hold for it, and the backups that it has asked for.
//
// A token is given up when it is sent, and taken back only if it is refused. After any other
// failure the receiver may have accepted it, so what remains here is only a backup.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>

#include "handoff/peers/links.hpp"
#include "handoff/peers/mirror.hpp"
#include "handoff/state/holdings.hpp"

namespace lifering::handoff_detail {

class mover {
 public:
  mover(context& shared, holdings& held, links& peers, const mirror& backups)
      : context_(shared), held_(held), links_(peers), mirror_(backups) {}

  /// Forgets the queues, which holdings::plan() fills again.
  void on_new_ring() { queues_.clear(); }
  /// Sends our backup of this segment to its owner, unless that has it.
  void show(std::uint32_t segment);
  void on_reply(const link& from, const pb::Reply& reply, const std::vector<receipt>& proven);
  void on_down(const std::vector<receipt>& unproven);
  void advance();
  instant next_deadline() const;

  /// The next segment for this owner that can be sent now. `budget` counts the queue's entries
  /// that may still be tried. Use it for owners of version 0.2, to which advance() sends nothing.
  std::optional<std::uint32_t> next_for(const std::string& owner, segment_list& urgent,
                                        std::size_t& budget);
  /// Gives up all tokens for this owner. With `keeps`, they remain as backups.
  void abandon(const std::string& owner, bool keeps, const char* reason);
  /// Pauses the sending to this owner, because it has refused a token.
  void pause(const std::string& owner) { queues_[owner].paused_until = context_.now + retry_delay; }

  struct queue {
    std::deque<std::uint32_t> segments{};  ///< Some may have been sent out of turn.
    instant paused_until{};
  };
  const std::map<std::string, queue, std::less<>>& queues() const { return queues_; }
  bool is_idle() const { return queues_.empty() && held_.to_send.empty() && in_transit_ == 0; }
  /// Whether we have given up on reaching this owner.
  bool is_cut_off_from(std::string_view owner) const;

 private:
  bool is_due(std::uint32_t segment, std::string_view owner) const;
  bool prepare(std::uint32_t segment);
  void send(std::uint32_t segment, link& to);
  void end_transit(const receipt& sent, bool was_refused, bool was_accepted);

  context& context_;
  holdings& held_;
  links& links_;
  const mirror& mirror_;
  std::map<std::string, queue, std::less<>> queues_;
  std::size_t in_transit_ = 0;
};

}  // namespace lifering::handoff_detail
