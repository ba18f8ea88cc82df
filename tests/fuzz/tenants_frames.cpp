// Any bytes on a connection between the members of a group of tenants: at either end, before and
// after the handshake. The first byte is the size of the pieces in which the others arrive.
#include "fuzz/fuzz_target.hpp"
#include "tenants/channel.hpp"

namespace lifering::fuzz {
namespace {

using namespace tenants_detail;

/// Returns the messages, or nothing after an error.
std::optional<std::vector<std::string>> receive_all(channel end, std::string_view bytes,
                                                    std::size_t piece_size) {
  std::vector<std::string> all;
  for (std::size_t at = 0; at < bytes.size(); at += piece_size) {
    const auto got = end.receive(bytes.substr(at, piece_size));
    if (!got) return std::nullopt;
    LIFERING_CHECK(end.is_authenticated() || got.value.empty());
    LIFERING_CHECK(end.is_authenticated() ||
                   end.partial_frame_bytes() < 4 + channel::max_handshake_frame);
    all.insert(all.end(), got.value.begin(), got.value.end());
  }
  return all;
}

}  // namespace

void run(bytes_view input) {
  if (input.empty()) return;
  const std::size_t piece_size = std::size_t{input[0]} + 1;
  const std::string_view bytes = as_text(input.subspan(1));
  static const envelope sealer(nullptr, "shop", "tenants");
  channel dialer(sealer, channel::side::dialer, "10.0.0.1:9946", std::string(16, 'd'));
  channel acceptor(sealer, channel::side::acceptor, "10.0.0.1:9946", std::string(16, 'a'));
  for (int step = 0; step < 4; ++step) {
    channel& receiver = step % 2 == 0 ? acceptor : dialer;
    channel& sender = step % 2 == 0 ? dialer : acceptor;
    LIFERING_CHECK(receive_all(receiver, bytes, piece_size) ==
                   receive_all(receiver, bytes, bytes.size()));
    LIFERING_CHECK(receiver.receive(std::exchange(sender.output(), {})));
  }
  LIFERING_CHECK(receive_all(acceptor, bytes, piece_size) ==
                 receive_all(acceptor, bytes, bytes.size()));

  // The same bytes as a message arrive unchanged.
  if (bytes.empty()) return;
  dialer.send(std::string(bytes));
  LIFERING_CHECK(receive_all(acceptor, dialer.output(), piece_size) ==
                 std::vector{std::string(bytes)});
}

}  // namespace lifering::fuzz
