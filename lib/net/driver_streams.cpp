// Frames between the streams and the protocol machine.
#include <lifering/error.hpp>

#include "net/address.hpp"
#include "net/driver.hpp"

namespace lifering::net {

void driver::stream_opened(swim::stream_id id) {
  apply(swim::stream_opened{id});
}

void driver::stream_accepted(swim::stream_id id, const endpoint& from) {
  apply(swim::stream_accepted{id, from});
}

void driver::stream_ended(swim::stream_id id, std::error_code error) {
  apply(swim::stream_ended{id, error});
}

bool driver::has_member_at(const endpoint& source) {
  bool found = false;
  machine_->for_each_member([&](const swim::record_ptr& of, std::uint64_t, member_state state) {
    const bool is_present = state == member_state::alive || state == member_state::suspect;
    found = found || (is_present && source_of(of->address) == source);
  });
  return found;
}

void driver::frame_received(stream& on, wire::bytes_view frame) {
  const base::scratch<swim::packet> packet;
  const auto error = codec_.decode_frame(frame, *packet);
  if (error != wire::decode_error::none) return frame_refused(on, error, frame);
  using step = wire::stream_handshake::step;
  switch (on.handshake().receive(codec_, *packet)) {
    case step::deliver:
      return apply(swim::stream_received{on.id(), *packet});
    case step::answer:
      ++count_.challenges_sent;
      return send_frame(on, wire::empty_packet(*machine_->self()), on.handshake().challenge());
    case step::established:
      return on.send_held([&](const auto& held) { send_frame(on, held, on.handshake().echo()); });
    case step::retry:  // The machine retries a stream that ends early without an error.
      apply(swim::stream_ended{on.id(), {}});
      break;
    case step::refuse:
      apply(swim::stream_ended{on.id(), errc::wrong_key,
                               "it lacks our key, or requires encryption that we don't apply; " +
                                   codec_.describe_keys()});
      break;
  }
  ++count_.dropped_unverified;
  ++count_.streams_failed;
  on.drop();
}

void driver::frame_refused(stream& on, wire::decode_error error, wire::bytes_view bytes) {
  ++count_.streams_failed;
  const auto code = report_dropped(error, bytes, on.peer(), !swim::is_accepted(on.id()));
  if (code == errc::wrong_key && swim::is_accepted(on.id())) {
    send_frame(on, wire::empty_packet(*machine_->self()), wire::stream_handshake::key_mismatch());
    on.close();
  }
  // The machine may send a refusal and close the stream, which drop() then leaves alone.
  apply(swim::stream_ended{on.id(), code, codec_.explain(error, bytes)});
  on.drop();
}

void driver::carry_out(const swim::open_stream& effect) {
  if (!check_allowed(effect.to)) {
    deferred_.emplace_back(swim::stream_ended{effect.stream, errc::invalid_address});
    return;
  }
  stream& on = streams_->open(effect.stream, effect.to, effect.deadline);
  if (codec_.encrypts())
    send_frame(on, wire::empty_packet(*machine_->self()), on.handshake().begin());
}

void driver::carry_out(const swim::send_frame& effect) {
  const auto on = streams_->find(effect.stream);
  if (!on) return;
  const auto& packet = (*effects_)->packet_at(effect.packet);
  if (on->handshake().is_waiting()) return on->hold(packet);
  send_frame(*on, packet, on->handshake().echo());
}

void driver::carry_out(const swim::close_stream& effect) {
  if (const auto on = streams_->find(effect.stream)) on->close();
}

void driver::send_frame(stream& on, const swim::packet& frame,
                        const wire::handshake_numbers& with) {
  const base::scratch<base::byte_buffer> out;
  codec_.encode_frame(frame, out->bytes, with);
  on.send(out->bytes);
}

}  // namespace lifering::net
