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
// How long we keep a sent request, to resend it if the peer answers with a challenge. After this
// time the protocol's own retry takes over.
constexpr std::chrono::seconds request_lifetime{1};
/// How many challenges, and how many requests, are remembered.
constexpr std::size_t recent_max = 32;

/// The number of the time period that a challenge made at `time` belongs to.
std::uint64_t period_of(base::time_point time) {
  return static_cast<std::uint64_t>(time.time_since_epoch() / period_length) + 1;
}

/// Whether the body is a request, which expects an answer and can safely be sent twice. A message
/// of the application is not, because it must be delivered only once.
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
  if (in.size() == recent_max) in.pop_front();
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
  const auto has_expired = [now](const auto& each) { return now > each.expires; };
  echoes_.remove_if(has_expired);
  requests_.remove_if(has_expired);
}

datagram_handshake::verdict datagram_handshake::receive(const swim::packet& decoded,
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

  // If we answered every wrong echo with a new challenge, two members could keep exchanging
  // challenges for ever. So after a wrong echo we challenge only if the packet has a request, which
  // its sender repeats at most once. Such an echo can be honest: it may answer a challenge that we
  // sent before a restart.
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
    return protocol.updates_within(bytes - std::min(bytes, codec_.overhead() + handshake_size_max));
  };
  size = std::min(size, datagram_max_);
  swim::packet outgoing;
  if (reply.echo != 0) {
    expire(now);
    remember(echoes_, {to, now + echo_lifetime, reply.echo});
    const auto dropped = std::ranges::find(requests_, to, &recent_entry<swim::body>::peer);
    if (dropped != requests_.end()) {
      outgoing = updates_within(std::min(size, datagram_max_ - swim::size_bound(dropped->value)));
      // Send our updates only to a member, or to a process that we have asked to admit us. Any
      // other process may belong to a different cluster with the same id, and our updates would
      // merge the two clusters.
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
  // Pad the packet, because the peer limits its answer to the size of our packet, and needs more
  // room than we do if its name is longer.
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
  if (next == step::refuse) {
    // A peer that has too many streams sends its refusal without a handshake.
    const auto* refusal = std::get_if<swim::refusal>(&decoded.body);
    return refusal != nullptr && refusal->reason == swim::refusal_reason::busy ? step::retry : next;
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
    if (needs_handshake) return step::retry;  // We opened the stream before we began to encrypt.
    return echo == 0 ? step::deliver : step::refuse;
  }
  if (challenge == 0) return needs_handshake ? step::refuse : step::deliver;
  if (echo != 0) return step::refuse;
  our_challenge_ = challenger::random_for_stream();
  peer_challenge_ = challenge;
  last_number_ = frame.number;
  return step::answer;
}

stream_handshake::step stream_handshake::after_challenge(const receipt& frame) {
  const auto [challenge, echo] = frame.handshake;
  if (frame.encrypted) {
    if (echo != our_challenge_ || frame.number <= last_number_) return step::refuse;
    last_number_ = frame.number;
  } else if (is_waiting() && challenge == 0 && echo != 0) {
    return step::refuse;  // The peer can't decrypt our frames; see key_mismatch().
  }
  if (challenge == 0) return step::deliver;
  if (!is_waiting()) return step::refuse;
  peer_challenge_ = challenge;
  return step::established;
}

}  // namespace lifering::wire
