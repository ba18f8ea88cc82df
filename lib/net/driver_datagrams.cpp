// Datagrams between the carrier and the protocol machine.
#include "net/address.hpp"
#include "net/driver.hpp"
#include "wire/encryption/cipher.hpp"

namespace lifering::net {

void driver::datagram_received(const endpoint& from, wire::bytes_view bytes) {
  if (!check_allowed(from)) return;
  const base::scratch<swim::packet> packet;
  if (const auto error = codec_.decode(bytes, *packet); error != wire::decode_error::none) {
    report_dropped(error, bytes, from, true);
    if (error == wire::decode_error::cannot_decrypt) apply(swim::packet_unopened{from});
    return;
  }
  const auto [deliver, is_dropped, reply] = handshake_.receive(*packet, from, now());
  if (is_dropped) ++count_.dropped_unverified;
  if (!reply.empty() &&
      (machine_->is_member_at(packet->from.name, from) || has_room_for_unknown_sender(from))) {
    const base::scratch<base::byte_buffer> out;
    if (handshake_.encode_reply(reply, from, bytes.size(), *machine_, now(), out->bytes)) {
      if (reply.challenge != 0) ++count_.challenges_sent;
      carrier_->datagrams().send(from, out->bytes);
    } else {
      ++count_.replies_withheld;
    }
  }
  if (!deliver) return;
  reply_budget_ = bytes.size();
  apply(swim::packet_received{from, *packet, codec_.last_receipt().verified});
  reply_budget_ = 0;
}

void driver::datagram_refused(const endpoint& peer) {
  deferred_.emplace_back(swim::peer_refused{peer});
}

void driver::datagram_failed(const endpoint& to, std::error_code error) {
  limited_log_(topic::send, log_level::warning, now(),
               [&] { return "Can't send to " + to.to_string() + ": " + error.message(); });
  // An IPv4 host is not unhealthy because it has no route to IPv6 members, nor the reverse.
  const bool lacks_route =
      error == std::errc::network_unreachable || error == std::errc::host_unreachable;
  if (lacks_route && to.is_v4() != own_address_->get().is_v4()) return;
  deferred_.emplace_back(swim::send_failed{to, error});
}

void driver::carry_out(const swim::send_datagram& effect) {
  using kind = swim::recipient;
  if (!check_allowed(effect.to)) return;
  if (effect.recipient != kind::member && !has_room_for_unknown_sender(effect.to)) return;
  const auto& packet = (*effects_)->packet_at(effect.packet);
  if (effect.recipient == kind::unknown_sender_reply) return send_reply(effect.to, packet);

  const auto numbers = handshake_.numbers_for(packet.body, effect.to, now());
  if (numbers.challenge != 0) ++count_.challenges_sent;
  const base::scratch<base::byte_buffer> out;
  codec_.encode(packet, out->bytes, numbers);
  if (effect.recipient == kind::unknown_sender && options_.keys && !codec_.encrypts()) {
    // The peer may encrypt while we don't yet, and its reply may be no larger than this request.
    const std::size_t padded =
        out->bytes.size() + wire::encryption_overhead + wire::codec::padding_slack;
    out->clear();
    if (!codec_.encode_within(packet, numbers, padded, out->bytes)) return;
  }
  carrier_->datagrams().send(effect.to, out->bytes);
}

/// Prevents amplification: an unverified source address, which may be a victim's, gets no more
/// bytes than came from it.
void driver::send_reply(const endpoint& to, const swim::packet& reply) {
  const base::scratch<base::byte_buffer> out;
  if (!codec_.encode_trimmed(reply, reply_budget_, out->bytes)) {
    ++count_.replies_withheld;
    return;
  }
  reply_budget_ -= out->bytes.size();
  carrier_->datagrams().send(to, out->bytes);
}

/// Under congestion, datagrams to non-members are dropped and counted, unless their host has a
/// connection to us and so is known to exist.
bool driver::has_room_for_unknown_sender(const endpoint& to) {
  const bool has_room =
      !carrier_->datagrams().is_congested() || streams_->has_accepted_from(source_of(to));
  if (!has_room) ++count_.replies_withheld;
  return has_room;
}

}  // namespace lifering::net
