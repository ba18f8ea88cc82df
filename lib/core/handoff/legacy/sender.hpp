// Sends tokens to owners of version 0.2, by queries, one transfer at a time to each. Those keep no
// backups and can't merge, so we keep nothing of a token that they may have accepted.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>

#include "handoff/legacy.pb.h"
#include "handoff/peers/mover.hpp"

namespace lifering::handoff_detail {

class legacy_sender {
 public:
  legacy_sender(context& shared, holdings& held, links& peers, mover& outgoing)
      : context_(shared), held_(held), abilities_(peers), mover_(outgoing) {}

  /// Gives up the transfers to members that are no longer in the view.
  void observe();
  void advance();
  instant next_deadline() const;
  /// Ignores the results of other calls.
  void on_result(std::uint64_t id, const query_result& result);
  bool is_idle() const { return bytes_ == 0; }

 private:
  /// Leaves most of the member's 128 queries to others.
  static constexpr std::size_t max_calls = 16;
  static constexpr milliseconds call_timeout{3000};
  static constexpr std::size_t transfer_size = 256
                                               << 10;  ///< A larger one gets no further segment.
  static constexpr std::size_t max_chunk = 1'040'000;
  static constexpr std::size_t max_in_transit = 64 << 20;

  struct shipment {
    std::uint64_t id;
    std::map<std::uint32_t, std::uint64_t> transits;  ///< By segment.
    std::size_t objects;
    std::string bytes;
    std::size_t offset = 0;
  };

  struct route {
    std::size_t chunk_size =
        max_chunk;  ///< Shrinks after a timeout, so that a slow link makes progress.
    std::uint64_t ticket = 0;
    std::uint64_t pending_call = 0;
    instant responded_at{};
    instant next_call_at{};
    std::optional<instant> unanswered_since{};
    segment_list urgent{};
    std::optional<shipment> transfer{};
  };

  void call(const std::string& peer, route& to);
  void begin_transfer(const std::string& peer, route& to);
  void on_receipt(const std::string& peer, route& to, const pb::Receipt& receipt);
  /// Returns the number of objects.
  std::size_t end_transfer(route& to, bool was_refused);
  void give_up(const std::string& peer, route& to, bool drops_queue, const char* reason);
  bool has_queue(const std::string& peer) const;

  context& context_;
  holdings& held_;
  links& abilities_;
  mover& mover_;
  std::map<std::string, route> routes_;
  std::string last_called_;  ///< Peers take turns, so that unresponsive ones starve nobody.
  std::size_t calls_ = 0;
  std::size_t bytes_ = 0;
};

}  // namespace lifering::handoff_detail
