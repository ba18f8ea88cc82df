#include "control/server/listening_socket.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <lifering/cluster/endpoint.hpp>

#include "base/system/port.hpp"
#include "base/system/socket_address.hpp"
#include "base/system/sockets.hpp"

namespace lifering::control {
namespace {

using base::checked;

constexpr int socket_type = SOCK_STREAM | SOCK_NONBLOCK;

int open_tcp(const std::string& address) {
  const auto parsed = endpoint::parse(address);
  if (!parsed || parsed->port == 0) {
    throw std::runtime_error(
        "expected IP:PORT or a Unix socket path, such as 127.0.0.1:7947 or "
        "/run/lifering/shop.sock");
  }
  return base::open_port({*parsed, socket_type, "options.control (--control)", SOMAXCONN})
      .or_throw()
      .descriptor;
}

/// Removes the socket file that a crashed process has left behind.
void remove_if_stale(const std::string& path) {
  struct stat file = {};
  if (::lstat(path.c_str(), &file) != 0) return;
  if (!S_ISSOCK(file.st_mode))
    throw std::runtime_error("the path already exists and is not a socket");
  const base::descriptor probe(base::open_socket(AF_UNIX, socket_type));
  const base::socket_address address(path);
  if (::connect(probe.get(), address.get(), address.size()) != 0 && errno == ECONNREFUSED)
    ::unlink(path.c_str());
}

void bind_unix(int socket, const std::string& path) {
  if (path.size() > base::socket_address::max_path)
    throw std::runtime_error("the socket path exceeds the limit of 107 bytes");
  // /run is empty after a boot, so the directory of the socket may not exist yet. An error is
  // ignored here, since bind() then reports it.
  if (const auto slash = path.rfind('/'); slash != path.npos)
    ::mkdir(path.substr(0, slash).c_str(), 0755);
  remove_if_stale(path);
  // Restrict the permissions before bind(), which on Linux creates the socket's file with them. A
  // chmod() after bind() would leave the file open to other users for a moment.
  checked(::fchmod(socket, 0660));
  const base::socket_address address(path);
  checked(::bind(socket, address.get(), address.size()));
}

ino_t inode_of(const std::string& path) {
  struct stat file = {};
  return ::lstat(path.c_str(), &file) == 0 ? file.st_ino : 0;
}

}  // namespace

listening_socket::listening_socket(const std::string& address)
    : path_(base::is_socket_path(address) ? address : ""),
      socket_(path_.empty() ? open_tcp(address) : base::open_socket(AF_UNIX, socket_type)) {
  if (path_.empty()) return;
  bind_unix(socket(), path_);
  inode_ = inode_of(path_);
  checked(::listen(socket(), SOMAXCONN));
}

listening_socket::~listening_socket() {
  if (!path_.empty() && inode_of(path_) == inode_) ::unlink(path_.c_str());
}

}  // namespace lifering::control
