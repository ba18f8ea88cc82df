// Runs a cpp-httplib server behind lifering's HTTP router.
#pragma once

#include <httplib.h>

#include <cstddef>
#include <filesystem>
#include <stdexcept>
#include <string>
#include <thread>

// Serves on a Unix socket in a new temporary directory, until its destruction.
class local_server {
 public:
  explicit local_server(httplib::Server& server, std::size_t workers = CPPHTTPLIB_THREAD_POOL_COUNT)
      : server_(server), workers_(workers) {
    if (mkdtemp(directory_.data()) == nullptr ||
        !server.set_address_family(AF_UNIX).bind_to_port(address(), 1))
      throw std::runtime_error("failed to create the socket " + address() + "; set TMPDIR");
    server.new_task_queue = [workers] { return new httplib::ThreadPool(workers); };
    // Older versions of cpp-httplib would parse the rest of a rejected request as another request.
    server.set_keep_alive_max_count(1);
    thread_ = std::thread([&server] { server.listen_after_bind(); });
    while (!server.is_running())  // Until then, server.stop() would have no effect.
      std::this_thread::yield();
  }

  // Waits for the running handlers.
  ~local_server() {
    server_.stop();
    thread_.join();
    unlink(address().c_str());
    rmdir(directory_.c_str());
  }

  std::string address() const { return directory_ + "/socket"; }
  std::size_t workers() const { return workers_; }

 private:
  httplib::Server& server_;
  std::size_t workers_;
  std::string directory_ = std::filesystem::temp_directory_path() / "local_server-XXXXXX";
  std::thread thread_;
};
