// A stream_set with a listening port, for the tests of streams.
#pragma once

#include <asio/io_context.hpp>
#include <asio/strand.hpp>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/loop.hpp"
#include "net/stream_set.hpp"
#include "support/assertions/catch.hpp"
#include "wire/envelope.hpp"

namespace lifering::net::test {

inline std::vector<std::uint8_t> frame_of(std::string_view text) {
  std::vector<std::uint8_t> bytes;
  wire::append_header("test", false, text.size(), bytes);
  bytes.insert(bytes.end(), text.begin(), text.end());
  return bytes;
}

/// Records the calls of its handler functions.
class stream_host final : public stream_handler, public datagram_handler {
 public:
  explicit stream_host(asio::io_context& context, std::size_t max_streams = 16,
                       base::duration incoming_timeout = std::chrono::seconds(20),
                       std::size_t max_per_source = 1000)
      : context_(context), pending_(asio::make_strand(context)) {
    const carrier::settings carrier_settings{
        asio::make_strand(context),
        pending_,
        count,
        this,
        [this](std::unique_ptr<connection> incoming, const endpoint& from) {
          streams->accept(std::move(incoming), from);
        },
        [this](std::error_code error) { accept_failed = error; },
        1400};
    REQUIRE_FALSE(
        open_sockets(*endpoint::parse("127.0.0.1:0"), "bind", carrier_settings, carrier_));
    address = carrier_->local();
    streams.emplace(asio::make_strand(context),
                    stream_set::settings{max_streams, max_per_source, incoming_timeout}, *carrier_,
                    pending_, *this, count);
    carrier_->start();
  }

  ~stream_host() {
    stop();
    run_until(context_, [this] { return pending_.count() == 0; });
  }

  void stop() {
    carrier_->close();
    streams->stop();
  }

  void send(swim::stream_id id, std::string_view text) {
    if (const auto on = streams->find(id)) on->send(frame_of(text));
  }

  void stream_opened(swim::stream_id id) override { opened.push_back(id); }
  void stream_accepted(swim::stream_id id, const endpoint& from) override {
    accepted.push_back(id);
    callers.push_back(from);
  }
  std::size_t max_frame(stream&) override { return wire::max_packet; }
  void frame_received(stream&, std::span<const std::uint8_t> frame) override {
    wire::envelope content;
    REQUIRE(wire::read_envelope(frame, content) == wire::decode_error::none);
    frames.emplace_back(content.payload.begin(), content.payload.end());
    if (on_frame) on_frame();
  }
  void frame_rejected(stream& on, wire::decode_error error, wire::bytes_view) override {
    junk.push_back(error);
    on.drop();
  }
  void stream_ended(swim::stream_id id, std::error_code error) override {
    ended.emplace_back(id, error);
  }
  bool has_member_at(const endpoint&) override { return callers_are_members; }
  void batch_ended() override {}
  void datagram_received(const endpoint&, wire::bytes_view) override {}
  void peer_port_closed(const endpoint&, std::optional<wire::bytes_view>) override {}
  void datagram_failed(const endpoint&, std::error_code) override {}

  counters count;
  endpoint address;
  std::optional<stream_set> streams;
  std::vector<swim::stream_id> opened;
  std::vector<swim::stream_id> accepted;
  std::error_code accept_failed;
  std::vector<endpoint> callers;
  std::vector<std::string> frames;
  std::vector<wire::decode_error> junk;
  std::vector<std::pair<swim::stream_id, std::error_code>> ended;
  std::function<void()> on_frame;
  bool callers_are_members = true;

 private:
  asio::io_context& context_;
  pending_operations pending_;
  std::unique_ptr<carrier> carrier_;
};

}  // namespace lifering::net::test
