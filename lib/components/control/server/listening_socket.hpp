// The listening socket of a control address.
#pragma once

#include <sys/socket.h>
#include <sys/types.h>

#include <string>

#include "base/system/descriptor.hpp"

namespace lifering::control {

/// A non-blocking TCP or Unix socket that listens. The destructor removes the file of a Unix
/// socket.
class listening_socket {
 public:
  /// Takes the text of `options::control`. Throws std::runtime_error if the socket can't be opened.
  explicit listening_socket(const std::string& address);
  ~listening_socket();

  int socket() const noexcept { return socket_.get(); }

 private:
  const std::string path_;  ///< Empty for a TCP socket.
  const base::descriptor socket_;
  /// The inode of our socket file. If another process has replaced the file, the destructor must
  /// not remove it.
  ino_t inode_ = 0;
};

}  // namespace lifering::control
