// Sends the outbox to the segments' owners, one transfer at a time to each.
//
// We forget a segment when we pack it, and take it back only if the receiver refuses it. After any
// other failure, the receiver may have accepted it, so it is lost to us.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>

#include "handoff/holdings.hpp"

namespace lifering::handoff_detail {

class sender {
 public:
  sender(context& shared, holdings& held) : context_(shared), held_(held) {}

  /// Gives up the transfers to members that are no longer in the view.
  void observe();
  void advance();
  instant next_deadline() const;
  /// Ignores the results of other calls.
  void on_result(std::uint64_t id, const query_result& result);

  /// The segments in the outbox or in transit. Empty if there are more than `max_listed`.
  std::optional<segment_list> moving() const;
  bool is_sending_to(const std::string& peer) const;
  bool is_idle() const;
  /// The objects that have been packed, but not yet accepted.
  std::size_t objects_in_transit() const;

 private:
  /// Leaves most of the member's 128 queries to others.
  static constexpr std::size_t max_calls = 16;
  static constexpr milliseconds call_timeout{3000};

  struct shipment {
    std::uint64_t id;
    segment_list segments;
    std::size_t objects;
    std::string bytes;
    std::size_t offset = 0;
  };

  struct link {
    std::size_t chunk_size;  ///< Shrinks after a timeout, so that a slow link makes progress.
    std::uint64_t ticket = 0;
    std::uint64_t pending_call = 0;
    instant responded_at{};
    instant next_call_at{};
    std::optional<instant> unanswered_since{};
    segment_list urgent{};
    std::optional<shipment> transfer{};
  };

  void call(const std::string& peer, link& to);
  void begin_transfer(const std::string& peer, link& to);
  void on_receipt(const std::string& peer, link& to, const pb::Receipt& receipt);
  void give_up(const std::string& peer, link& to, bool drops_outbox, const char* reason);

  context& context_;
  holdings& held_;
  std::map<std::string, link> links_;
  std::string last_called_;  ///< Peers take turns, so that unresponsive ones starve nobody.
  std::size_t calls_ = 0;
  std::size_t bytes_ = 0;
};

}  // namespace lifering::handoff_detail
