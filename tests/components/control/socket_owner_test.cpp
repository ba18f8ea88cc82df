// Finding the user behind a connection, with the real kernel.
#include "control/server/socket_owner.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <optional>

#include "base/system/descriptor.hpp"
#include "base/system/socket_address.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::socket_owner {
namespace {

using lifering::endpoint;
using lifering::base::checked;
using lifering::base::descriptor;
using lifering::base::socket_address;
using lifering::control::owner_of_other_end;

endpoint address_of(const descriptor& socket) {
  sockaddr_storage storage{};
  socklen_t size = sizeof storage;
  checked(::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&storage), &size));
  return socket_address::to_endpoint(reinterpret_cast<sockaddr*>(&storage)).value();
}

struct listener {
  explicit listener(const endpoint& at) : socket(::socket(AF_INET, SOCK_STREAM, 0)) {
    const socket_address address(at);
    checked(::bind(socket.get(), address.get(), address.size()));
    checked(::listen(socket.get(), 1));
  }
  const descriptor socket;
};

struct connected_pair {
  connected_pair() {
    const socket_address address(address_of(port.socket));
    checked(::connect(client->get(), address.get(), address.size()));
    accepted.emplace(::accept(port.socket.get(), nullptr, nullptr));
  }
  const listener port{endpoint::v4({127, 0, 0, 1}, 0)};
  std::optional<descriptor> client{::socket(AF_INET, SOCK_STREAM, 0)};
  std::optional<descriptor> accepted;
};

TEST_CASE_METHOD(connected_pair, "the user of an open or half-closed client is known") {
  CHECK(owner_of_other_end(accepted->get()) == ::geteuid());
  ::shutdown(client->get(), SHUT_WR);
  CHECK(owner_of_other_end(accepted->get()) == ::geteuid());
}

TEST_CASE_METHOD(connected_pair, "a client that has closed its socket doesn't count as root") {
  if (GENERATE(false, true)) {
    const linger reset{1, 0};
    ::setsockopt(client->get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
  }
  client.reset();
  CHECK_FALSE(owner_of_other_end(accepted->get()));
}

}  // namespace
}  // namespace lifering_test::socket_owner
