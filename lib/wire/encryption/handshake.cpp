#include "wire/encryption/handshake.hpp"

#include <algorithm>
#include <chrono>
#include <utility>
#include <variant>

#include "base/check.hpp"

namespace lifering::wire {
namespace {

/// A challenge is valid in the period in which it was made and in the next.
constexpr std::chrono::seconds period_length{5};
constexpr std::chrono::seconds echo_time{2};
// After this time the protocol repeats a request by itself.
constexpr std::chrono::seconds request_time{1};
constexpr std::size_t recent_max = 32;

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

template <class Entry>
void remember(std::list<Entry>& in, Entry entry) {
  if (in.size() == recent_max) in.pop_front();
  in.push_back(std::move(entry));
}

}  // namespace

swim::packet empty_packet(const swim::record& self) {
  swim::packet made;
  made.from.name = self.name();
  made.from.epoch = self.epoch;
  return made;
}

void datagram_handshake::expire(base::time_point now) {
  const auto has_expired = [now](const auto& each) { return now > each.until; };
  echoes_.remove_if(has_expired);
  requests_.remove_if(has_expired);
}

datagram_handshake::verdict datagram_handshake::receive(const swim::packet& decoded,
                                                        const endpoint& from,
                                                        base::time_point now) {
  const receipt& about = codec_.last_receipt();
  const auto [challenge, echo] = about.handshake;
  const bool has_content = about.handshake.empty() || !is_empty(decoded);
  if (!about.encrypted) return {.deliver = has_content};

  const swim::sender& by = decoded.from;
  if (challenger_.is_echo(echo, by.name, by.epoch, from, period_of(now))) codec_.mark_verified(by);
  if (about.verified) codec_.accept_vouchers(decoded);
  if (about.verified || !codec_.encrypts())
    return {.deliver = has_content, .reply = {0, challenge}};

  // If we answered every wrong echo with a new challenge, two members could keep exchanging
  // challenges for ever. So after a wrong echo we challenge only if the packet has a request, which
  // its sender repeats at most once. Such an echo can be honest: it may answer a challenge that we
  // sent before a restart.
  const bool may_challenge = echo == 0 || is_request(decoded.body);
  const auto ours =
      may_challenge ? challenger_.number_for(by.name, by.epoch, from, period_of(now)) : 0;
  return {.is_dropped = has_content, .reply = {ours, challenge}};
}

bool datagram_handshake::encode_reply(const handshake_numbers& reply, const endpoint& to,
                                      bool is_member, std::size_t size,
                                      const swim::protocol& machine, base::time_point now,
                                      std::vector<std::uint8_t>& out) {
  LIFERING_CHECK(!reply.empty());
  const auto updates_within = [&](std::size_t bytes) {
    return machine.updates_within(bytes - std::min(bytes, codec_.overhead() + handshake_size_max));
  };
  size = std::min(size, datagram_max_);
  swim::packet made;
  if (reply.echo != 0) {
    expire(now);
    remember(echoes_, {to, now + echo_time, reply.echo});
    const auto dropped = std::ranges::find(requests_, to, &recent<swim::body>::peer);
    if (dropped != requests_.end()) {
      made = updates_within(std::min(size, datagram_max_ - swim::size_bound(dropped->value)));
      // A process that we neither know nor have asked to admit us may belong to another
      // installation, and our updates would merge the two.
      if (!is_member && !std::holds_alternative<swim::view_compare>(dropped->value))
        made.updates.clear();
      made.body = std::move(dropped->value);
      requests_.erase(dropped);
      codec_.encode(made, out, reply);
      return true;
    }
    if (is_member) made = updates_within(size);
  }
  if (made.updates.empty()) made = empty_packet(*machine.self());
  // Pad the packet, because the peer limits its answer to the size of our packet, and needs more
  // room than we do if its name is longer.
  return codec_.encode_within(made, reply, size, out);
}

handshake_numbers datagram_handshake::numbers_for(const swim::body& content, const endpoint& to,
                                                  base::time_point now) {
  expire(now);
  handshake_numbers made;
  if (!codec_.encrypts()) return made;
  for (const auto& each : echoes_) {
    if (each.peer == to) made.echo = each.value;
  }
  if (const auto* ping = std::get_if<swim::ping>(&content)) {
    if (codec_.is_verified(ping->target, ping->target_epoch)) return made;
    made.challenge = challenger_.number_for(ping->target, ping->target_epoch, to, period_of(now));
  }
  if (is_request(content)) remember(requests_, {to, now + request_time, content});
  return made;
}

handshake_numbers stream_handshake::begin() {
  LIFERING_CHECK(is_opener_ && ours_ == 0);
  ours_ = challenger::draw();
  return challenge();
}

stream_handshake::step stream_handshake::receive(codec& with, const swim::packet& decoded) {
  const receipt& frame = with.last_receipt();
  const bool has_challenged = ours_ != 0;
  const step next =
      has_challenged ? after_challenge(frame) : before_challenge(frame, with.encrypts());
  if (next == step::refuse) {
    // A peer that has too many streams sends its refusal without a handshake.
    const auto* refusal = std::get_if<swim::refusal>(&decoded.body);
    return refusal != nullptr && refusal->reason == swim::refusal_reason::busy ? step::retry : next;
  }
  if (has_challenged && frame.encrypted) {
    with.mark_verified(decoded.from);
    with.accept_vouchers(decoded);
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
  ours_ = challenger::draw();
  theirs_ = challenge;
  last_number_ = frame.number;
  return step::answer;
}

stream_handshake::step stream_handshake::after_challenge(const receipt& frame) {
  const auto [challenge, echo] = frame.handshake;
  if (frame.encrypted) {
    if (echo != ours_ || frame.number <= last_number_) return step::refuse;
    last_number_ = frame.number;
  } else if (is_waiting() && challenge == 0 && echo != 0) {
    return step::refuse;  // The peer has sent key_mismatch().
  }
  if (challenge == 0) return step::deliver;
  if (!is_waiting()) return step::refuse;
  theirs_ = challenge;
  return step::established;
}

}  // namespace lifering::wire
