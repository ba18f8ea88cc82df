#include "net/sockets/listening.hpp"

#include <utility>

namespace lifering::net {
namespace {

/// With port 0 the system chooses a free UDP port, but the same TCP port may be in use. We then try
/// again, up to this many times.
constexpr int ports_tried_max = 32;

constexpr int backlog = 128;

}  // namespace

std::optional<problem> open_listening(const io::executor& executor, const endpoint& bind,
                                      std::optional<listening_sockets>& out) {
  constexpr std::string_view option = "options.bind (--bind)";
  for (int tries = 1;; ++tries) {
    listening_sockets opened{io::udp_socket(executor), io::tcp_acceptor(executor), bind};
    if (auto found = net::open_port({bind, SOCK_DGRAM, option}, opened.udp, opened.local))
      return found;
    auto found =
        net::open_port({opened.local, SOCK_STREAM, option, backlog}, opened.tcp, opened.local);
    if (!found) out.emplace(std::move(opened));
    if (!found || bind.port != 0 || found->code != errc::address_in_use || tries == ports_tried_max)
      return found;
  }
}

}  // namespace lifering::net
