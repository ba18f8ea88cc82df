#include "control/server/listener.hpp"

#include <netinet/in.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <system_error>

#include "base/wildcard.hpp"

namespace lifering::control {
namespace {

using base::checked;

constexpr int socket_type = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;
constexpr std::size_t v4_offset = 12;  // Where an IPv4 address begins in endpoint::bytes.

bool is_path(const std::string& address) {
  return (address.find('/') != address.npos || address.ends_with(".sock")) &&
         address.find("://") == address.npos;
}

int family_of(const std::string& address) {
  if (is_path(address)) return AF_UNIX;
  const auto at = endpoint::parse(address);
  if (at && at->port != 0) return base::bindable(*at).is_v4() ? AF_INET : AF_INET6;
  throw std::runtime_error(
      "write IP:PORT or a socket's path, such as 127.0.0.1:7947 or /run/lifering/shop.sock");
}

void bind_to(int socket, const auto& address) {
  checked(::bind(socket, reinterpret_cast<const sockaddr*>(&address), sizeof address));
}

void bind_tcp(int socket, const endpoint& at) {
  const int yes = 1;
  checked(::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes));
  if (at.is_v4()) {
    sockaddr_in address{AF_INET, htons(at.port), {}, {}};
    std::memcpy(&address.sin_addr, &at.bytes[v4_offset], sizeof address.sin_addr);
    return bind_to(socket, address);
  }
  const int no = 0;  // [::] covers IPv4 too, whatever the system's default is.
  checked(::setsockopt(socket, IPPROTO_IPV6, IPV6_V6ONLY, &no, sizeof no));
  sockaddr_in6 address{AF_INET6, htons(at.port), 0, {}, at.scope};
  std::memcpy(&address.sin6_addr, at.bytes.data(), sizeof address.sin6_addr);
  bind_to(socket, address);
}

/// Removes the socket file that a crashed process has left behind.
void remove_if_stale(const sockaddr_un& address) {
  struct stat file = {};
  if (::lstat(address.sun_path, &file) != 0) return;
  if (!S_ISSOCK(file.st_mode)) throw std::runtime_error("a file that is no socket has that path");
  const base::descriptor probe(::socket(AF_UNIX, socket_type, 0));
  const auto* generic = reinterpret_cast<const sockaddr*>(&address);
  if (::connect(probe.get(), generic, sizeof address) != 0 && errno == ECONNREFUSED)
    ::unlink(address.sun_path);
}

void bind_unix(int socket, const std::string& path) {
  sockaddr_un address{AF_UNIX, {}};
  if (path.size() >= sizeof address.sun_path)
    throw std::runtime_error("a socket's path may have at most 107 bytes");
  path.copy(address.sun_path, path.size());
  // /run is empty after a boot, so the folder of the socket may not exist yet. An error is ignored
  // here, since bind() then reports it.
  if (const auto slash = path.rfind('/'); slash != path.npos)
    ::mkdir(path.substr(0, slash).c_str(), 0755);
  remove_if_stale(address);
  // Linux creates the file with the mode of the socket, so it is never open to others, as it would
  // be between bind() and a later chmod().
  checked(::fchmod(socket, 0660));
  bind_to(socket, address);
}

ino_t inode_of(const std::string& path) {
  struct stat file = {};
  return ::lstat(path.c_str(), &file) == 0 ? file.st_ino : 0;
}

}  // namespace

listener::listener(const std::string& address)
    : path_(is_path(address) ? address : ""),
      socket_(::socket(family_of(address), socket_type, 0)) {
  if (is_unix()) {
    bind_unix(socket(), path_);
    inode_ = inode_of(path_);
  } else {
    bind_tcp(socket(), base::bindable(*endpoint::parse(address)));
  }
  checked(::listen(socket(), SOMAXCONN));
}

listener::~listener() {
  if (is_unix() && inode_of(path_) == inode_) ::unlink(path_.c_str());
}

std::optional<endpoint> address_of(const sockaddr& peer) {
  const void* address = &peer;
  auto at = endpoint::v4({}, 0);
  if (peer.sa_family == AF_INET) {
    const auto* v4 = static_cast<const sockaddr_in*>(address);
    std::memcpy(&at.bytes[v4_offset], &v4->sin_addr, sizeof v4->sin_addr);
    at.port = ntohs(v4->sin_port);
  } else if (peer.sa_family == AF_INET6) {
    const auto* v6 = static_cast<const sockaddr_in6*>(address);
    std::memcpy(at.bytes.data(), &v6->sin6_addr, sizeof v6->sin6_addr);
    at.port = ntohs(v6->sin6_port);
  } else {
    return std::nullopt;
  }
  return at;
}

}  // namespace lifering::control
