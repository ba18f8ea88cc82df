#include "wire/encryption/handshake.hpp"

#include <algorithm>
#include <chrono>
#include <utility>
#include <variant>

#include "base/check.hpp"

namespace lifering::wire {
namespace {

/// Time is divided into periods of this length. A challenge is valid in the period in which it was
/// made and in the next.
constexpr std::chrono::seconds period_length{5};
/// How long we keep echoing a peer's challenge in our packets.
constexpr std::chrono::seconds echo_lifetime{2};
// How long we keep a copy of a request that we have sent. A peer that has not verified us drops the
// request and sends a challenge, and we then resend the copy. After this time, the protocol's own
// retry takes over.
constexpr std::chrono::seconds request_lifetime{1};
/// How many received challenges, and how many sent requests, we keep in case we must resend them.
constexpr std::size_t max_recent = 32;

/// The number of the time period that a challenge made at `time` belongs to.
std::uint64_t period_of(base::time_point time) {
  return static_cast<std::uint64_t>(time.time_since_epoch() / period_length) + 1;
}

/// Whether the body is a request: it expects a response, and can safely be sent twice. Messages of
/// the application don't count, because they must be delivered only once.
bool is_request(const swim::body& content) noexcept {
  return !std::holds_alternative<std::monostate>(content) &&
         !std::holds_alternative<swim::ack>(content) &&
         !std::holds_alternative<swim::nack>(content) &&
         !std::holds_alternative<swim::user_message>(content);
}

bool is_empty(const swim::packet& packet) noexcept {
  return packet.updates.empty() && packet.broadcasts.empty() &&
         std::holds_alternative<std::monostate>(packet.body);
}

/// Appends the entry, and drops the oldest one if the list is full.
template <class Entry>
void remember(std::list<Entry>& in, Entry entry) {
  if (in.size() == max_recent) in.pop_front();
  in.push_back(std::move(entry));
}

}  // namespace

swim::packet empty_packet(const swim::record& self) {
  swim::packet outgoing;
  outgoing.from.name = self.name();
  outgoing.from.epoch = self.epoch;
  return outgoing;
}

void datagram_handshake::expire(base::time_point now) {
  const auto remove_expired = [now](auto& oldest_first) {
    while (!oldest_first.empty() && now > oldest_first.front().expires)
      oldest_first.pop_front();
  };
  remove_expired(echoes_);
  remove_expired(requests_);
}

datagram_handshake::decision datagram_handshake::receive(const swim::packet& decoded,
                                                         const endpoint& from,
                                                         base::time_point now) {
  const receipt& received = codec_.last_receipt();
  const auto [challenge, echo] = received.handshake;
  const bool has_content = received.handshake.empty() || !is_empty(decoded);
  if (!received.encrypted) return {.deliver = has_content};

  const swim::sender& sender = decoded.from;
  if (challenger_.is_echo(echo, sender.name, sender.epoch, from, period_of(now)))
    codec_.mark_verified(sender);
  if (received.verified) codec_.accept_vouchers(decoded);
  if (received.verified || !codec_.encrypts())
    return {.deliver = has_content, .reply = {0, challenge}};

  // The sender is unverified, so drop its packet and send it a challenge. But send no challenge if
  // the packet has a wrong echo and no request, or two members could respond to each other's wrong
  // echoes for ever. A request is safe to challenge, because its sender repeats it at most once.
  // Its wrong echo may be honest: it may echo a challenge that we sent before a restart.
  const bool may_challenge = echo == 0 || is_request(decoded.body);
  const auto our_challenge =
      may_challenge ? challenger_.challenge_for(sender.name, sender.epoch, from, period_of(now))
                    : 0;
  return {.is_dropped = has_content, .reply = {our_challenge, challenge}};
}

bool datagram_handshake::encode_reply(const handshake_numbers& reply, const endpoint& to,
                                      bool is_member, std::size_t size,
                                      const swim::protocol& protocol, base::time_point now,
                                      std::vector<std::uint8_t>& out) {
  LIFERING_CHECK(!reply.empty());
  const auto updates_within = [&](std::size_t bytes) {
    return protocol.updates_within(bytes - std::min(bytes, codec_.overhead() + max_handshake_size));
  };
  size = std::min(size, max_datagram_);
  swim::packet outgoing;
  if (reply.echo != 0) {
    expire(now);
    remember(echoes_, {to, now + echo_lifetime, reply.echo});
    const auto dropped = std::ranges::find(requests_, to, &recent_entry<swim::body>::peer);
    if (dropped != requests_.end()) {
      outgoing = updates_within(std::min(size, max_datagram_ - swim::size_bound(dropped->value)));
      // Attach our gossip updates only if the peer is a member, or if the request is our attempt to
      // join it (view_compare). Any other peer may belong to a different cluster with the same id,
      // and our updates would merge the two clusters.
      if (!is_member && !std::holds_alternative<swim::view_compare>(dropped->value))
        outgoing.updates.clear();
      outgoing.body = std::move(dropped->value);
      requests_.erase(dropped);
      codec_.encode(outgoing, out, reply);
      return true;
    }
    if (is_member) outgoing = updates_within(size);
  }
  if (outgoing.updates.empty()) outgoing = empty_packet(*protocol.self());
  // Pad our reply to the size of the packet that we received. The peer's response may be no larger
  // than our reply, and the peer needs the extra room if its name is longer than ours.
  return codec_.encode_within(outgoing, reply, size, out);
}

handshake_numbers datagram_handshake::numbers_for(const swim::body& content, const endpoint& to,
                                                  base::time_point now) {
  expire(now);
  handshake_numbers outgoing;
  if (!codec_.encrypts()) return outgoing;
  for (const auto& each : echoes_) {
    if (each.peer == to) outgoing.echo = each.value;
  }
  if (const auto* ping = std::get_if<swim::ping>(&content)) {
    if (codec_.is_verified(ping->target, ping->target_epoch)) return outgoing;
    outgoing.challenge =
        challenger_.challenge_for(ping->target, ping->target_epoch, to, period_of(now));
  }
  if (is_request(content)) remember(requests_, {to, now + request_lifetime, content});
  return outgoing;
}

handshake_numbers stream_handshake::begin() {
  LIFERING_CHECK(is_opener_ && our_challenge_ == 0);
  our_challenge_ = challenger::random_for_stream();
  return challenge();
}

stream_handshake::step stream_handshake::receive(codec& coder, const swim::packet& decoded) {
  const receipt& frame = coder.last_receipt();
  const bool has_challenged = our_challenge_ != 0;
  const step next =
      has_challenged ? after_challenge(frame) : before_challenge(frame, coder.encrypts());
  if (next == step::reject) {
    // Retry instead of reporting wrong keys if the frame says "busy". A peer that has too many
    // streams sends that rejection without doing the handshake.
    const auto* rejection = std::get_if<swim::rejection>(&decoded.body);
    return rejection != nullptr && rejection->reason == swim::rejection_reason::busy ? step::retry
                                                                                     : next;
  }
  if (has_challenged && frame.encrypted) {
    coder.mark_verified(decoded.from);
    coder.accept_vouchers(decoded);
    has_proved_key_ = true;
  }
  return has_challenged && next == step::deliver && is_empty(decoded) ? step::ignore : next;
}

stream_handshake::step stream_handshake::before_challenge(const receipt& frame, bool we_encrypt) {
  const auto [challenge, echo] = frame.handshake;
  const bool needs_handshake = frame.encrypted && we_encrypt;
  if (is_opener_) {
    // The peer encrypts, but we opened this stream without a handshake, before our encryption was
    // switched on. A new stream will start with a handshake.
    if (needs_handshake) return step::retry;
    return echo == 0 ? step::deliver : step::reject;
  }
  if (challenge == 0) return needs_handshake ? step::reject : step::deliver;
  if (echo != 0) return step::reject;
  our_challenge_ = challenger::random_for_stream();
  peer_challenge_ = challenge;
  last_sequence_number_ = frame.number;
  return step::send_challenge;
}

stream_handshake::step stream_handshake::after_challenge(const receipt& frame) {
  const auto [challenge, echo] = frame.handshake;
  if (frame.encrypted) {
    if (echo != our_challenge_ || frame.number <= last_sequence_number_) return step::reject;
    last_sequence_number_ = frame.number;
  }
  if (challenge == 0) return step::deliver;
  if (!is_waiting()) return step::reject;
  peer_challenge_ = challenge;
  return step::established;
}

}  // namespace lifering::wire
