// cpp-httplib's server, set up for load and for restarts. Nothing here has to do with lifering, so
// replace it with the HTTP or RPC server that you already use.
#pragma once

#include <httplib.h>
#include <sys/socket.h>

#include <chrono>
#include <exception>
#include <stdexcept>
#include <string>
#include <thread>

class http_server : public httplib::Server {
 public:
  // A request has a thread to itself for as long as it waits, so allow one for each client.
  static constexpr int threads = 256;

  http_server() {
    new_task_queue = [] { return new httplib::ThreadPool(threads); };
    set_keep_alive_max_count(1);  // An idle connection would keep its thread too.
    set_tcp_nodelay(true);
    set_payload_max_length(64 << 10);
    // The default is SO_REUSEPORT, with which a second process would share the port unnoticed.
    set_socket_options([](int socket) {
      const int on = 1;
      ::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    });
    // A handler throws if the request may be repeated later.
    set_exception_handler([](const auto&, auto& out, std::exception_ptr thrown) {
      try {
        std::rethrow_exception(thrown);
      } catch (const std::exception& error) {
        out.status = 503;
        out.set_content(std::string(error.what()) + '\n', "text/plain");
      }
    });
  }

  // Goes on for a second, to answer the requests that proxies and peers sent just before they
  // learned of the leave. Then it finishes the requests that are running.
  ~http_server() override {
    if (!serving_.joinable()) return;
    std::this_thread::sleep_for(std::chrono::seconds(1));
    while (!is_running() && svr_sock_ != INVALID_SOCKET)  // Until then stop() would do nothing.
      std::this_thread::yield();
    stop();
    serving_.join();
  }

  // Serves at IP:PORT or [IPV6]:PORT, in the background.
  void start(const std::string& address) {
    const auto colon = address.rfind(':');
    const auto ip = address[0] == '[' ? address.substr(1, colon - 2) : address.substr(0, colon);
    if (!bind_to_port(ip, std::stoi(address.substr(colon + 1))))
      throw std::runtime_error("can't listen for HTTP on " + address + " (options.service)");
    ::listen(svr_sock_, SOMAXCONN);  // The library lets only five connections wait.
    serving_ = std::thread([this] { listen_after_bind(); });
  }

 private:
  std::thread serving_;
};

inline void reply(httplib::Response& out, const std::string& text, int status = 200) {
  out.status = status;
  out.set_content(text + '\n', "text/plain");
}
