// Any bytes on a secure channel: at either end, at each step of the handshake, and both with and
// without an encryption key. The first byte is the size of the pieces in which the others arrive.

#include <utility>
#include <vector>

#include "fuzz/fuzz_target.hpp"
#include "wire/encryption/secure_channel.hpp"

namespace lifering::fuzz {
namespace {

using frames = std::vector<std::string>;
using keyring_ptr = std::shared_ptr<const keyring>;

constexpr wire::channel_protocol fuzzed_protocol{"fuzz", "fuzz", 1, 1, 1, SIZE_MAX};
constexpr int handshake_steps = 3;

frames receive_all(wire::secure_channel& end, std::string_view bytes, std::size_t piece_size) {
  frames all;
  std::string unread;
  for (std::size_t at = 0; at < bytes.size(); at += piece_size) {
    std::span<char> rest = unread.append(bytes.substr(at, piece_size));
    while (const auto frame = end.receive(rest))
      all.emplace_back(*frame);
    unread.erase(0, unread.size() - rest.size());
  }
  return all;
}

/// Two ends that have taken turns to deliver their output `steps` times.
struct connection {
  connection(const keyring_ptr& keys, int steps)
      : dialer(fuzzed_protocol, keys, true, "dialer"),
        acceptor(fuzzed_protocol, keys, false, "acceptor") {
    for (; steps > 0; --steps, std::swap(sender, receiver)) {
      receive_all(*receiver, std::exchange(sender->output(), {}), 1000);
      LIFERING_CHECK(receiver->status());
    }
  }

  wire::secure_channel dialer, acceptor;
  wire::secure_channel* sender = &dialer;
  wire::secure_channel* receiver = &acceptor;
};

void check_forged_bytes(const keyring_ptr& keys, std::string_view bytes, std::size_t piece_size) {
  for (int steps = 0; steps <= handshake_steps + 1; ++steps) {
    connection split(keys, steps), whole(keys, steps);
    const frames got = receive_all(*split.receiver, bytes, piece_size);
    LIFERING_CHECK(got == receive_all(*whole.receiver, bytes, bytes.size()));
    LIFERING_CHECK(split.receiver->status().error() == whole.receiver->status().error());
    LIFERING_CHECK(!keys || got.empty());
  }
}

/// The bytes arrive unchanged as a message. With a key, they don't arrive in a damaged frame.
void check_message(const keyring_ptr& keys, std::string_view bytes, std::size_t piece_size) {
  connection ends(keys, handshake_steps);
  std::string& output = ends.dialer.output();
  ends.dialer.send(bytes);
  LIFERING_CHECK(receive_all(ends.acceptor, std::exchange(output, {}), piece_size) ==
                 frames{std::string(bytes)});
  ends.dialer.send(bytes);
  output[piece_size % output.size()] ^= 1;
  LIFERING_CHECK(receive_all(ends.acceptor, output, piece_size).empty() || !keys);
}

}  // namespace

void run(bytes_view input) {
  static const keyring_ptr with_key = [] {
    const auto keys = std::make_shared<keyring>();
    keys->add(std::string(64, '1'));
    return keys;
  }();
  if (input.empty()) return;
  const std::size_t piece_size = std::size_t{input[0]} + 1;
  for (const keyring_ptr& keys : {keyring_ptr(), with_key}) {
    check_forged_bytes(keys, as_text(input.subspan(1)), piece_size);
    check_message(keys, as_text(input.subspan(1)), piece_size);
  }
}

}  // namespace lifering::fuzz
