// Forwards HTTP requests and streams to the owner of their key, without blocking a thread. To use
// it, copy it together with notifier.hpp and the HTTP server. It follows the rules under "Route and
// forward" in guide/sharding.md.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdlib>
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
  /// The timeout must exceed your slowest response, such as a long poll, and any pause in a stream.
  explicit forwarder(lifering::cluster& cluster,
                     std::chrono::milliseconds response_timeout = std::chrono::seconds(15))
      : cluster_(cluster), response_timeout_(response_timeout) {}

  /// Returns the owner's response, or nothing if this member should serve the request. Throws
  /// std::runtime_error if no owner responds, or if the response's body exceeds 1 MiB. A write may
  /// have been applied nevertheless. After `max_hops`, even a non-owner should serve the request.
  awaitable<std::optional<response>> forward(const std::string& key, const request& incoming,
                                             long max_hops = 1) {
    if (hops_of(incoming) >= max_hops) co_return std::nullopt;
    const auto sent = co_await call_owner(key, incoming, false);
    if (!sent) co_return std::nullopt;
    co_return std::move(sent->received);
  }

  /// Relays the owner's response to a GET until it ends, the owner changes or the server shuts
  /// down. Returns false if this member should serve the stream. Throws if a connection closes.
  awaitable<bool> forward_stream(const std::string& key, const request& incoming, client& peer) {
    if (hops_of(incoming) > 0) co_return false;
    const auto sent = co_await call_owner(key, incoming, true);
    if (!sent) co_return false;
    co_await peer.begin_stream(std::move(sent->received));
    while (!sent->parser.is_done() && !peer.must_close) {
      sent->stream.expires_after(response_timeout_);
      co_await sent->read_piece(sent->parser);
      co_await peer.send(sent->take_body());
    }
    co_return true;
  }

 private:
  static constexpr char forwarded_field[] = "X-Forwarded-To-Owner";  ///< The number of hops.
  static constexpr std::size_t max_response_body = 1 << 20;
  static constexpr std::chrono::seconds connect_timeout{1};
  static constexpr std::chrono::seconds probe_timeout{3};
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
    awaitable<void> run(request outgoing, bool is_stream, std::chrono::milliseconds timeout) {
      if (!stream.socket().is_open()) {
        const tcp::endpoint address = parse_endpoint(owner.service);
        stream.expires_after(connect_timeout);
        co_await stream.async_connect(address, use_awaitable);
        stream.socket().set_option(tcp::no_delay(true));
        // Otherwise the kernel would deliver an abandoned write when a partition heals.
        stream.socket().set_option(tcp::socket::linger(true, 0));
      }

      outgoing.set(forwarded_field, std::to_string(hops_of(outgoing) + 1));
      std::string bytes = std::string(outgoing.method_string()) + ' ' +
                          std::string(outgoing.target()) + " HTTP/1.1\r\n";
      append_fields(outgoing, bytes);
      bytes += "\r\n" + outgoing.body();
      may_retry = outgoing.method() == verb::get;
      stream.expires_after(timeout);
      co_await asio::async_write(stream, asio::buffer(bytes), use_awaitable);

      parser.body_limit(is_stream ? UINT64_MAX : max_response_body);
      parser.skip(outgoing.method() == verb::head);
      co_await read_header(parser);
      received.base() = parser.get().base();
      if (received.result_int() >= 500 && received.count(application_error_field) == 0)
        throw std::runtime_error("a proxy responded with " + std::to_string(received.result_int()));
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

  static long hops_of(const request& incoming) {
    return std::max(0L, std::strtol(std::string(incoming[forwarded_field]).c_str(), nullptr, 10));
  }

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

  /// Distinguishes a slow request from a server that is unreachable or hangs. Status 404 suffices.
  awaitable<bool> is_unresponsive(attempt& failed, const request& incoming) try {
    if (failed.has_moved()) co_return false;
    request probe{{verb::options, "/", 11}, {}};
    probe.set(http::field::host, incoming[http::field::host]);
    attempt call(*this, failed.key, failed.owner, failed.stream.get_executor());
    co_await call.run(probe, false, probe_timeout);
    co_return false;
  } catch (const std::runtime_error&) {
    co_return true;
  }

  /// Returns the successful attempt, or null if this member should serve the request.
  awaitable<std::unique_ptr<attempt>> call_owner(const std::string& key, const request& incoming,
                                                 bool is_stream) {
    using enum lifering::call_outcome;
    const auto executor = co_await asio::this_coro::executor;
    steady_clock::time_point deadline;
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
      if (call->has_moved()) continue;  // The ring changed just before the subscription began.
      const auto times_out_at = steady_clock::now() + response_timeout_;
      std::string cause;
      try {
        co_await call->run(incoming, is_stream, response_timeout_);
        monitor_.report_call(failures == 0 ? forwarded : retried, peer);
        co_return call;
      } catch (const std::runtime_error& error) {
        if (is_invalid_response(error)) {
          monitor_.report_call(failed);
          throw std::runtime_error("invalid response from " + peer + ": " + error.what());
        }
        cause = error.what();
      }
      // An immediate probe detects a crash sooner. It can't harm a healthy peer.
      static_cast<void>(monitor_.suspect(peer));
      if (failures == 0 || call->has_moved()) deadline = steady_clock::now() + retry_time;
      if (!call->may_retry || steady_clock::now() > std::min(deadline, times_out_at)) {
        const bool is_faulty = co_await is_unresponsive(*call, incoming);
        monitor_.report_call(failed, is_faulty ? peer : "", cause);
        throw std::runtime_error("failed to forward the request to " + peer + ": " + cause);
      }
      co_await sleep_for(std::chrono::milliseconds(5 << std::min(failures, 6)));
    }
  }

  lifering::cluster& cluster_;
  const std::chrono::milliseconds response_timeout_;
  lifering::monitor monitor_{cluster_};
  notifier ring_changes_{cluster_};
};

}  // namespace web
