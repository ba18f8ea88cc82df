// Runs a cpp-httplib server behind lifering's HTTP router.
#pragma once

#include <httplib.h>

#include <cstddef>
#include <stdexcept>
#include <string>
#include <thread>

// Serves on a free loopback port in the background, until its destruction.
class local_server {
 public:
  explicit local_server(httplib::Server& server, std::size_t workers = CPPHTTPLIB_THREAD_POOL_COUNT)
      : server_(server), workers_(workers), port_(server.bind_to_any_port("127.0.0.1")) {
    if (port_ < 0) throw std::runtime_error("failed to open a port for the HTTP server");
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
  }

  std::string address() const { return "127.0.0.1:" + std::to_string(port_); }
  std::size_t workers() const { return workers_; }

 private:
  httplib::Server& server_;
  std::size_t workers_;
  int port_;
  std::thread thread_;
};
