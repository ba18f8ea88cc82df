// Checks that no child process inherits a socket of the library.
#include "base/system/sockets.hpp"

#include <fcntl.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/system/descriptor.hpp"
#include "support/assertions/catch.hpp"

namespace lifering::base {
namespace {

bool is_open_in_forked_child(int number) {
  const pid_t child = checked(::fork());
  if (child == 0) ::_exit(::fcntl(number, F_GETFD) >= 0 ? 1 : 0);
  int status = 0;
  REQUIRE(::waitpid(child, &status, 0) == child);
  REQUIRE(WIFEXITED(status));
  return WEXITSTATUS(status) == 1;
}

TEST_CASE(
    "the library's sockets are closed on exec and in a forked child, and stay open in the parent") {
  const descriptor listening(open_socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK));
  sockaddr_un storage{AF_UNIX, {}};
  auto* const address = reinterpret_cast<sockaddr*>(&storage);
  checked(::bind(listening.get(), address, sizeof storage.sun_family));  // Linux chooses a name.
  checked(::listen(listening.get(), 1));
  socklen_t size = sizeof storage;
  checked(::getsockname(listening.get(), address, &size));
  CHECK((accept_socket(listening.get(), nullptr, nullptr) == -1 && errno == EAGAIN));
  const descriptor outgoing(open_socket(AF_UNIX, SOCK_STREAM));
  checked(::connect(outgoing.get(), address, size));
  const descriptor incoming(accept_socket(listening.get(), nullptr, nullptr));

  for (const int each : {listening.get(), outgoing.get(), incoming.get()}) {
    CHECK(::fcntl(each, F_GETFD) == FD_CLOEXEC);
    CHECK(!is_open_in_forked_child(each));
  }
  char byte = 'x';
  CHECK(::send(outgoing.get(), &byte, 1, MSG_NOSIGNAL) == 1);
  CHECK(::recv(incoming.get(), &byte, 1, 0) == 1);
}

TEST_CASE(
    "a forked child keeps an application's socket that reuses the descriptor of a library socket") {
  const int former = descriptor(open_socket(AF_UNIX, SOCK_STREAM)).get();
  const descriptor of_application(::socket(AF_UNIX, SOCK_STREAM, 0));
  REQUIRE(of_application.get() == former);
  CHECK(is_open_in_forked_child(former));
}

}  // namespace
}  // namespace lifering::base
