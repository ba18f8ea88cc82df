#include "base/system/sockets.hpp"

#include <fcntl.h>
#include <pthread.h>
#include <sys/select.h>
#include <sys/stat.h>

#include <map>
#include <mutex>

namespace lifering::base {
namespace {

/// Returns 0 unless the descriptor is an open socket.
ino_t inode_of_socket(int descriptor) {
  struct stat status = {};
  return ::fstat(descriptor, &status) == 0 && S_ISSOCK(status.st_mode) ? status.st_ino : 0;
}

/// Code that calls select(), such as older versions of cpp-httplib, fails with a descriptor above
/// 1023. When half of those are taken, our sockets move above that range if the process's limit
/// allows it, so that thousands of our connections don't break the application.
int spare_low_descriptors(int descriptor) {
  if (descriptor < FD_SETSIZE / 2 || descriptor >= FD_SETSIZE) return descriptor;
  const int moved = ::fcntl(descriptor, F_DUPFD_CLOEXEC, FD_SETSIZE);
  if (moved < 0) return descriptor;
  ::close(descriptor);
  return moved;
}

/// The list of all sockets that the library has opened in this process, which a forked child
/// closes. Entries are not removed when a socket is closed. Instead, the inode number shows whether
/// a descriptor still refers to our socket.
class socket_list {
 public:
  /// The process's only list. It is never destroyed, because our threads may run while the process
  /// exits.
  static socket_list& of_process() {
    static socket_list* const list = new socket_list;
    return *list;
  }

  int add(auto make) {
    const std::lock_guard lock(mutex_);
    const int descriptor = spare_low_descriptors(make());
    if (descriptor >= 0) inodes_[descriptor] = inode_of_socket(descriptor);
    return descriptor;
  }

 private:
  // Registers fork handlers that hold the mutex during fork(), and close the listed sockets in the
  // child. The mutex keeps fork() from happening between opening a socket and listing it.
  socket_list() {
    ::pthread_atfork([] { of_process().mutex_.lock(); }, [] { of_process().mutex_.unlock(); },
                     [] { of_process().close_in_child(); });
  }

  void close_in_child() {
    for (const auto& [descriptor, inode] : inodes_)
      if (inode != 0 && inode_of_socket(descriptor) == inode) ::close(descriptor);
    mutex_.unlock();
  }

  std::mutex mutex_;
  std::map<int, ino_t> inodes_;  ///< Maps each descriptor to its socket's inode number.
};

}  // namespace

int open_socket(int family, int type) {
  return socket_list::of_process().add([&] { return ::socket(family, type | SOCK_CLOEXEC, 0); });
}

int accept_socket(int listening, sockaddr* peer, socklen_t* size, int flags) {
  return socket_list::of_process().add(
      [&] { return ::accept4(listening, peer, size, flags | SOCK_CLOEXEC); });
}

}  // namespace lifering::base
