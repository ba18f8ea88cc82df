// An HTTP client on Boost.Beast that posts bytes over keep-alive connections. It has no retries or
// other logic, so replace it with the client that you already use.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <list>

#include "http_server.hpp"
// Boost 1.74 needs <utility>, which the header above includes, so Boost's headers come after it.
#include <boost/asio.hpp>
#include <boost/beast/core.hpp>
#include <boost/beast/http.hpp>

namespace web {

/// Sends HTTP POST requests in the background, on one thread of its own.
class poster {
 public:
  ~poster() {
    thread_.stop();
    thread_.join();
  }

  /// Posts to IP:PORT or [IPV6]:PORT. `done` gets the body of any response, or the error's text.
  void post(const char* path, const std::string& address, std::string body,
            std::function<void(std::string_view)> done) {
    http::request<http::string_body> out(verb::post, path, 11, std::move(body));
    out.set(http::field::host, address);
    out.prepare_payload();
    asio::co_spawn(thread_, exchange(address, std::move(out), std::move(done)), asio::detached);
  }

 private:
  using connection = std::pair<std::string, asio::ip::tcp::socket>;

  /// Sends one request and reads its response, on an idle connection if there is one.
  awaitable<void> exchange(std::string address, http::request<http::string_body> out,
                           std::function<void(std::string_view)> done) {
    const auto leads_to_address = [&](const connection& each) { return each.first == address; };
    boost::beast::tcp_stream stream(thread_);
    stream.expires_after(std::chrono::seconds(10));
    try {
      if (const auto kept = std::ranges::find_if(idle_, leads_to_address); kept != idle_.end()) {
        stream.socket() = std::move(kept->second);
        idle_.erase(kept);
      } else {
        const auto peer = lifering::endpoint::parse(address).value();
        asio::ip::address ip = asio::ip::address_v6(peer.bytes, peer.scope);
        if (peer.is_v4()) ip = asio::ip::make_address_v4(asio::ip::v4_mapped, ip.to_v6());
        co_await stream.async_connect(asio::ip::tcp::endpoint(ip, peer.port), use_awaitable);
        stream.socket().set_option(asio::ip::tcp::no_delay(true));
      }
      co_await http::async_write(stream, out, use_awaitable);
      boost::beast::flat_buffer buffer;
      response in;
      co_await http::async_read(stream, buffer, in, use_awaitable);
      if (in.keep_alive()) idle_.emplace_front(address, stream.release_socket());
      if (idle_.size() > 1000) idle_.pop_back();
      done(in.body());
    } catch (const std::exception& error) {
      idle_.remove_if(leads_to_address);  // The server may have restarted.
      done(error.what());
    }
  }

  asio::thread_pool thread_{1};
  std::list<connection> idle_;  ///< The newest first. Only `thread_` uses this list.
};

}  // namespace web
