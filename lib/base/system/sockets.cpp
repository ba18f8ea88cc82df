#include "base/system/sockets.hpp"

#include <pthread.h>
#include <sys/stat.h>

#include <map>
#include <mutex>

namespace lifering::base {
namespace {

/// Returns 0 unless the descriptor is an open socket.
ino_t inode_of_socket(int descriptor) {
  struct stat about = {};
  return ::fstat(descriptor, &about) == 0 && S_ISSOCK(about.st_mode) ? about.st_ino : 0;
}

/// The sockets that we have made. There is one list for the process, as there is one table of
/// descriptors. Nobody reports that a socket was closed: the inode tells whether a number still
/// stands for our socket, so the list has at most one entry for each number.
class socket_list {
 public:
  /// It is never destroyed, because our threads may run while the process exits.
  static socket_list& of_process() {
    static socket_list* const list = new socket_list;
    return *list;
  }

  int add(auto make) {
    const std::lock_guard lock(mutex_);
    const int made = make();
    if (made >= 0) inodes_[made] = inode_of_socket(made);
    return made;
  }

 private:
  // fork() takes the mutex, so that the child has no socket that is missing from its list.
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
  std::map<int, ino_t> inodes_;  ///< By the descriptor.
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
