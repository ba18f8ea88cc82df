// The connections that this member dials, one for each peer to which it has something to say.
//
// A poll first tells whether the peer has the map, and how to reach it. A link then carries batches
// in order, each without waiting for the previous one. The peer replies on the same connection.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <lifering/cluster/message.hpp>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "handoff/peers/batch_buffer.hpp"
#include "handoff/state/context.hpp"
#include "handoff/state/copy.hpp"

namespace lifering::handoff_detail {

/// What the acknowledgment of a batch proves.
struct receipt {
  enum class subject : std::uint8_t { backup, token, evidence };

  subject what;
  std::uint32_t segment;
  std::uint64_t
      number;  ///< The backup's generation, the token's transit, or the evidence's revision.
  std::uint64_t amount;  ///< The backup's last stamp, or the token's objects.
};

struct link {
  enum class ability : std::uint8_t { unknown, no_map, legacy, current };

  struct sent_batch {
    std::size_t bytes = 0;
    std::size_t backlog = 0;  ///< The link's, when it was sent.
    instant at{};
    std::vector<receipt> receipts{};
  };

  /// Whether a further copy would delay what is sent after it only briefly.
  bool has_room() const { return is_up && backlog < window; }

  const std::string name;
  const process_id process;
  ability can = ability::unknown;
  bool keeps_backups = false;
  bool is_up = false;
  bool is_silent = false;     ///< We have awaited a response for longer than a tolerated pause.
  bool is_candidate = false;  ///< It should keep a backup, so we keep trying to reach it.
  std::optional<instant> awaited_since{};
  instant needed_at{};
  segment_list urgent{};  ///< What the peer's requests wait for.

  // Only `links` uses the remaining fields.
  std::uint64_t incarnation = 0;  ///< The peer's, when we last asked it.
  std::uint64_t query = 0;
  std::uint64_t id = 0;  ///< That of the connection, or 0.
  instant next_attempt_at{};
  milliseconds backoff = retry_delay;
  batch_buffer open{};
  sent_batch unsent{};
  std::deque<sent_batch> in_flight{};
  std::uint64_t acknowledged = 0;
  std::size_t backlog = 0;
  std::size_t window = 0;
  instant adapted_at{};
  milliseconds round_trip = milliseconds::max();  ///< The shortest.
  instant sent_at{};
};

class links {
 public:
  class observer {
   public:
    virtual void on_reply(link& from, const pb::Reply& reply,
                          const std::vector<receipt>& proven) = 0;
    /// The peer may or may not have received what these stand for.
    virtual void on_down(const link& from, const std::vector<receipt>& unproven) = 0;
    /// A link's ability, or whether it is up or silent, has changed.
    virtual void on_link_change() = 0;

   protected:
    ~observer() = default;
  };

  /// An idle link is tested this often. A link that nothing has needed for this long is closed.
  static constexpr milliseconds heartbeat{20'000};

  links(context& shared, observer& events) : context_(shared), observer_(events) {}

  /// Closes the links of processes that have gone.
  void observe();
  /// The link to a present peer. It stays valid until observe(), and begins to connect.
  link& need(std::string_view peer);
  link* find(std::string_view peer);
  /// Clears link::is_candidate everywhere.
  void forget_candidates();
  /// The peer has shown that it has the map, so a link that knows otherwise asks again.
  void on_poll_from(std::string_view peer);

  // These require a link that is up.
  pb::Batch::Item& add(link& to, std::size_t bytes);
  /// Adds the copy's objects, and then returns the message that ends it.
  pb::Copy& add(link& to, std::uint32_t segment, pb::Copy::Role role, const copy& content);
  /// Attaches a receipt to the last item.
  static void expect(link& to, receipt proof) { to.unsent.receipts.push_back(proof); }
  void close(link& to);

  /// These ignore the ids of others.
  void on_result(std::uint64_t id, const query_result& result);
  void on_frame(std::uint64_t id, std::string_view bytes);
  void on_closed(std::uint64_t id);

  /// Connects, and sends what has been added.
  void advance();
  instant next_deadline() const;
  /// Whether every peer that responds has acknowledged everything.
  bool is_idle() const;

 private:
  bool is_wanted(const link& to) const;
  void maintain(link& to);
  void flush(link& to);
  void end_connection(link& to);
  void adapt_window(link& to, const link::sent_batch& acknowledged) const;
  link* find_connection(std::uint64_t id);

  context& context_;
  observer& observer_;
  std::map<std::string, link, std::less<>> links_;
};

}  // namespace lifering::handoff_detail
