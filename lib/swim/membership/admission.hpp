// Admission: the one place that decides whether a sender is believed, and which instances become
// members. Every packet is judged here first, and every record passes here on its way to the table.
//
//   1. A member has one address, the one in its record. Replies go to a packet's source address,
//      but the source address never changes a record.
//   2. An instance becomes a member when it has answered at its address, by UDP or TCP: to us, or
//      to a sender that may vouch for it. The same holds for a failed member that returns.
//   3. A name belongs to the instance that answers. A new instance at another address replaces an
//      alive member only after a probe of that member has failed.
//   4. Loopback addresses are for clusters on a single host.
//   5. An unverified address gets no more bytes in reply than came from it.
//   6. Every sender whose packets can be read may ask who we are (inspector.hpp).
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "swim/membership/membership.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// What the sender of a packet is to us.
enum class sender_state : std::uint8_t {
  invalid,         ///< Has another placement or no name, or is this very instance.
  replaced,        ///< An older instance of a name in the table.
  namesake,        ///< Another instance of our own name.
  unknown_sender,  ///< An instance that is not in the table.
  key_holder,      ///< An unknown sender whose packet was encrypted with a key of the cluster.
  tombstone,       ///< Failed or left.
  member,          ///< Alive or suspect.
};

struct sender_rights {
  bool answered;  ///< Its pings are acked, and its acks count.
  bool gossips;   ///< Its updates about known members apply; new ones that it names are pinged.
  bool vouches;   ///< New members that it names are admitted without a ping.
  bool served;    ///< It gets gossip, indirect probes and anti-entropy, and may send messages.
};

constexpr sender_rights rights_of(sender_state state) noexcept {
  // clang-format off
  switch (state) {                          // answered gossips vouches served
    case sender_state::invalid:        return {false,   false,  false,  false};
    case sender_state::replaced:       return {false,   false,  false,  false};
    case sender_state::namesake:       return {true,    false,  false,  false};
    case sender_state::unknown_sender: return {true,    true,   false,  false};
    case sender_state::key_holder:     return {true,    true,   true,   false};
    case sender_state::tombstone:      return {true,    true,   true,   true};
    case sender_state::member:         return {true,    true,   true,   true};
  }
  // clang-format on
  return {};
}

/// The sender of the packet that is being handled.
struct judged_sender {
  std::string_view name;
  std::uint64_t epoch = 0;
  sender_state state = sender_state::invalid;
  sender_rights rights{};
  row_id row = no_row;  ///< Set for `tombstone` and `member`.

  bool is(const record& instance) const noexcept {
    return instance.epoch == epoch && instance.name() == name;
  }
};

/// An instance that waits to be admitted.
struct candidate {
  enum class step : std::uint8_t {
    pinging,         ///< Rule 2: it has not answered at its address yet.
    probing_holder,  ///< Rule 3: it has, and the member that holds its name is being probed.
    admitted,
    refused,
  };

  record_ptr instance;
  std::optional<stream_id> stream{};  ///< The view exchange that waits for the decision.
  bool is_hearsay = false;            ///< A third party has named it: it gets fewer pings.
  record_ptr voucher{};  ///< The member that last named it, which is asked for an indirect probe.
  /// Its epoch is below the one in our table. It is stored when it comes again with a higher one.
  bool is_provisional = false;
  bool tried_stream = false;
  step at = step::pinging;
  std::uint64_t sequence = 0;
  base::time_point next_try{};
  unsigned tries = 0;
  unsigned closed_ports = 0;  ///< Pings that were answered by "port unreachable".
  swim::refusal refusal{};    ///< Why it was refused.

  bool pending() const noexcept { return at == step::pinging || at == step::probing_holder; }
};

class admission {
 public:
  /// Pings a candidate over TCP. False if no stream is free.
  using stream_pinger = std::function<bool(const record& target, std::uint64_t sequence)>;

  admission(shared_state& shared, membership& members, local_member& local,
            failure_detector& detector, stream_pinger ping_by_stream);

  // Senders.

  /// Judges the sender of a datagram, and applies the piggybacked updates that it has the right to.
  /// `is_reply`: the datagram answers one that we have sent to its source address.
  judged_sender receive(const packet_received& datagram, bool is_reply);
  /// The same for a stream frame.
  judged_sender receive(const stream_received& frame);

  /// Merges a row of the sender's view. True if our row is newer, so that the sender should get it.
  bool take(const view_row& theirs, const judged_sender& by);

  /// Rule 5: marks the datagrams to unknown senders among the effects from index `first` on.
  void mark_recipients(std::size_t first);
  bool is_member_at(std::string_view name, const endpoint& address) const noexcept;

  /// When a key is rotated in the wrong order, a member's packets cannot be opened any more. They
  /// still count as acks until a minute after its last readable packet, which leaves time to repair
  /// the keyring. A forger can hide a failure for that long and no longer.
  void on_unopened(const endpoint& from);
  bool presumes_alive(row_id id) noexcept;

  // View exchanges.

  /// Why we do not serve a sync_request, if there is a reason.
  std::optional<refusal> check_request(const sender& from, const sync_request& request) const;

  /// Merges rows that came on a stream; the sender's own row makes it a candidate, once per stream.
  /// `peer` is the other end of the stream, and `fresh` the flag of its sync_request.
  void take(stream_id stream, const endpoint& peer, const sender& from, bool fresh,
            const view_rows& view);

  /// The candidate at the other end of a stream, or null.
  const candidate* candidate_on(stream_id stream) const noexcept;
  void on_stream_closed(stream_id stream);

  // Evidence about candidates.

  /// The candidate whose ping this ack answers, or null.
  const candidate* on_ack(std::uint64_t sequence, const sender& from);
  void on_port_closed(const endpoint& address) noexcept;
  /// A probe of a member has ended. True if a candidate for its name was waiting for that.
  bool on_probe_ended(row_id id, bool answered);
  /// A record was stored.
  void on_record(row_id id);
  bool is_pinging(const endpoint& address) const noexcept;

  /// Whether any candidate was admitted or refused since the last call.
  bool take_decisions();

  void advance();
  base::time_point next_deadline() const noexcept;
  void stop() noexcept { candidates_.clear(); }

  /// At 40 % loss each way a ping fails with probability 0.64, and 0.64^28 is below 10^-5.
  static constexpr unsigned tries_max = 28;
  static constexpr unsigned hearsay_tries_max = 6;
  /// After this many pings, about a second, a candidate that came by stream is pinged over TCP.
  static constexpr unsigned tries_before_stream = 12;
  /// A candidate whose port was reported closed `closed_ports_needed` times gets fewer pings.
  static constexpr unsigned closed_port_tries_max = 14;
  static constexpr unsigned closed_ports_needed = 4;

 private:
  judged_sender judge(const sender& from, bool holds_key) const noexcept;
  judged_sender receive(const packet& content, bool holds_key, bool is_reply,
                        const endpoint& source);
  bool passes(const record_ptr& instance, const judged_sender& by);
  bool is_valid(const record& instance);
  bool is_new(const record& instance) const noexcept;
  std::string_view address_problem(const endpoint& address) const;
  void take_own_row(stream_id stream, const endpoint& peer, const record_ptr& instance,
                    bool is_provisional);

  void nominate(const record_ptr& instance, const judged_sender& by, bool has_answered = false);
  void start_pinging(candidate& waiting);
  void send_ping(candidate& waiting);
  void on_verified(candidate& waiting);
  row_id holder_of_name(const record& instance) const noexcept;
  void admit(candidate& waiting);
  void refuse(candidate& waiting, refusal why);
  void refuse_address(candidate& waiting, std::string_view problem);
  refusal cluster_is_full() const;

  struct unopened_source {
    endpoint address;
    base::time_point seen;
  };

  shared_state& shared_;
  membership& members_;
  local_member& local_;
  failure_detector& detector_;
  stream_pinger ping_by_stream_;
  std::vector<candidate> candidates_;
  std::vector<unopened_source> unopened_;      ///< The latest comes last.
  std::optional<endpoint> unverified_source_;  ///< Of the datagram that is being handled.
  bool spans_hosts_ = false;                   ///< A member on another host has been admitted.
  bool has_decided_ = false;

  static constexpr std::size_t candidates_max = 1024;
  /// Hearsay of unknown senders is followed up only below this many candidates, so that invented
  /// members cannot crowd out real ones.
  static constexpr std::size_t hearsay_max = 64;
  static constexpr std::size_t unopened_max = 128;
};

/// The message for a newcomer whose name this member holds.
std::string name_in_use_message(const record& holder);

}  // namespace lifering::swim
