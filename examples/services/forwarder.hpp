// Forwards HTTP requests and streams to the owner of their key, without blocking a thread. To use
// it, copy it together with notifier.hpp and the HTTP server. It follows these rules:
//
//   - A request is forwarded at most once, so that members with different rings can't form a loop.
//   - A request is retried only if it has not been sent, or if it is a GET. Even a PUT is not safe,
//     because a paused owner could apply the first attempt after the client's next write.
//   - A response is never retried, so an overloaded owner gets no additional load.
//   - A pooled connection belongs to one run of a peer's process, and is not used after a restart.
//   - When the owner changes, a GET goes to the new owner and a stream closes, even if the former
//     owner hangs. A write that has been sent waits for its response.
#pragma once

#include <algorithm>
#include <chrono>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>

#include "http_connection.hpp"
#include "notifier.hpp"
// Boost 1.74 needs <utility>, which the headers above include, so Boost's headers come after them.
#include <boost/asio/write.hpp>
#include <boost/beast/core/buffers_to_string.hpp>

namespace web {

/// Thread-safe. Each member's `options::service` must be the IP address and port of its server.
class forwarder {
 public:
  explicit forwarder(lifering::cluster& cluster) : cluster_(cluster) {}

  /// Returns the owner's response, or nothing if this member should serve the request. Throws
  /// std::runtime_error if no owner responds, or if the response's body exceeds 1 MiB. A write may
  /// have been applied nevertheless.
  awaitable<std::optional<response>> forward(const std::string& key, const request& incoming) {
    const auto sent = co_await call_owner(key, incoming, false);
    if (!sent) co_return std::nullopt;
    co_return std::move(sent->received);
  }

  /// Relays the owner's response to a GET until it ends, the owner changes or the server shuts
  /// down. Returns false if this member should serve the stream. Throws if a connection closes.
  awaitable<bool> forward_stream(const std::string& key, const request& incoming, client& peer) {
    const auto sent = co_await call_owner(key, incoming, true);
    if (!sent) co_return false;
    co_await peer.begin_stream(std::move(sent->received));
    while (!sent->parser.is_done() && !peer.must_close) {
      sent->stream.expires_after(response_timeout);
      co_await sent->read_piece(sent->parser);
      co_await peer.send(sent->take_body());
    }
    co_return true;
  }

 private:
  static constexpr char forwarded_field[] = "X-Forwarded-To-Owner";
  static constexpr std::size_t max_response_body = 1 << 20;
  static constexpr std::chrono::seconds connect_timeout{1};
  /// Also the longest pause in a stream, so a stream must send heartbeats.
  static constexpr std::chrono::seconds response_timeout{15};
  /// Exceeds the time that the cluster takes to detect a failure.
  static constexpr std::chrono::seconds retry_time{10};

  /// One attempt to send a request to the key's owner.
  struct attempt : connection {
    attempt(forwarder& parent, const std::string& routing_key, const lifering::member& target,
            const asio::any_io_executor& executor)
        : connection(pool_of(executor).take(process_of(target), executor)),
          cluster(parent.cluster_),
          key(routing_key),
          owner(target),
          ring_changes(parent.ring_changes_, key, executor, [this] {
            if (may_retry && has_moved()) stream.close();
          }) {}

    bool has_moved() const {
      const auto current = cluster.owner(key);
      return !current || current->name != owner.name || current->epoch != owner.epoch;
    }

    /// Receives the whole response, or only the header of a stream.
    awaitable<void> run(const request& incoming, bool is_stream) {
      // The ring may have changed just before the subscription began.
      if (has_moved()) throw std::runtime_error("the key has moved");
      if (!stream.socket().is_open()) {
        const tcp::endpoint address = parse_endpoint(owner.service);
        stream.expires_after(connect_timeout);
        co_await stream.async_connect(address, use_awaitable);
        stream.socket().set_option(tcp::no_delay(true));
        // Otherwise the kernel would deliver an abandoned write when a partition heals.
        stream.socket().set_option(tcp::socket::linger(true, 0));
      }

      std::string bytes = std::string(incoming.method_string()) + ' ' +
                          std::string(incoming.target()) + " HTTP/1.1\r\n" + forwarded_field +
                          ": 1\r\n";
      append_fields(incoming, bytes);
      bytes += "\r\n" + incoming.body();
      may_retry = incoming.method() == verb::get;
      stream.expires_after(response_timeout);
      co_await asio::async_write(stream, asio::buffer(bytes), use_awaitable);

      parser.body_limit(is_stream ? UINT64_MAX : max_response_body);
      parser.skip(incoming.method() == verb::head);
      co_await read_header(parser);
      received.base() = parser.get().base();
      remove_hop_by_hop(received);
      if (is_stream) co_return;
      while (!parser.is_done())
        co_await read_piece(parser);
      received.body() = take_body();
      if (parser.keep_alive())
        pool_of(stream.get_executor()).give_back(process_of(owner), stream.release_socket());
    }

    std::string take_body() {
      std::string text = beast::buffers_to_string(parser.get().body().data());
      parser.get().body().clear();
      return text;
    }

    const lifering::cluster& cluster;
    const std::string& key;
    const lifering::member owner;
    bool may_retry = true;
    http::response_parser<body> parser;
    response received;
    notifier::subscription ring_changes;
  };

  static connection_pool& pool_of(const asio::any_io_executor& executor) {
    return asio::use_service<connection_pool>(executor.context());
  }

  static std::string process_of(const lifering::member& peer) {
    return peer.name + ' ' + std::to_string(peer.epoch) + ' ' + peer.service;
  }

  /// The owner has responded, so it is reachable, and a retry would fail in the same way.
  static bool is_invalid_response(const std::runtime_error& error) {
    const auto* const failure = dynamic_cast<const system_error*>(&error);
    return failure != nullptr ? failure->code() == http::error::body_limit
                              : dynamic_cast<const bad_message*>(&error) != nullptr;
  }

  /// Returns the successful attempt, or null if this member should serve the request.
  awaitable<std::unique_ptr<attempt>> call_owner(const std::string& key, const request& incoming,
                                                 bool is_stream) {
    using enum lifering::call_outcome;
    if (incoming.count(forwarded_field) != 0) co_return nullptr;
    const auto executor = co_await asio::this_coro::executor;
    const auto deadline = steady_clock::now() + retry_time;
    for (int failures = 0;; ++failures) {
      std::unique_ptr<attempt> call;
      if (const auto owner = cluster_.owner(key); !owner) {
        monitor_.report_call(failed);
        throw std::runtime_error("no member currently owns keys");
      } else if (owner->name == cluster_.name()) {
        monitor_.report_call(failures == 0 ? local : retried);
        co_return nullptr;
      } else {
        call = std::make_unique<attempt>(*this, key, *owner, executor);
      }

      const std::string& peer = call->owner.name;
      try {
        co_await call->run(incoming, is_stream);
        monitor_.report_call(failures == 0 ? forwarded : retried, peer);
        co_return call;
      } catch (const std::runtime_error& error) {
        if (is_invalid_response(error)) {
          monitor_.report_call(failed);
          throw std::runtime_error("invalid response from " + peer + ": " + error.what());
        }
        // An immediate probe detects a crash sooner. It can't harm a healthy peer.
        static_cast<void>(monitor_.suspect(peer));
        if (!call->may_retry || steady_clock::now() > deadline) {
          monitor_.report_call(failed, peer, error.what());
          throw std::runtime_error("failed to forward the request to " + peer + ": " +
                                   error.what());
        }
      }
      co_await sleep_for(std::chrono::milliseconds(5 << std::min(failures, 6)));
    }
  }

  lifering::cluster& cluster_;
  lifering::monitor monitor_{cluster_};
  notifier ring_changes_{cluster_};
};

}  // namespace web
