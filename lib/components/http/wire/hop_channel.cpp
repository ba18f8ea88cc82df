#include "http/wire/hop_channel.hpp"

#include <utility>

#include "http/wire/buffers.hpp"

namespace lifering::http_detail {
namespace {

/// The recipient can pass on no part of a frame before all of it has arrived.
constexpr std::size_t max_frame_text = std::size_t{32} << 10;
constexpr std::size_t max_frame_overhead = 32;

constexpr lifering::wire::channel_protocol hop_protocol{
    .magic = "lifering-http",
    .name = "HTTP router",
    .version = 1,
    .oldest_version = 1,
    .oldest_reader = 1,
    .max_frame = max_frame_text + max_frame_overhead};

}  // namespace

hop_channel::hop_channel(std::shared_ptr<const keyring> keys, bool dials)
    : channel_(hop_protocol, std::move(keys), dials, {}) {}

void hop_channel::receive(std::string_view bytes, std::string& text) {
  if (!status_) return;
  append_bytes(unread_, bytes);
  std::span<char> rest = unread_;
  while (const auto frame = channel_.receive(rest)) {
    is_open_ ? append_bytes(text, *frame) : on_hello();
    if (!status_) return;
  }
  status_ = channel_.status();
  unread_.erase(0, unread_.size() - rest.size());
  if (unread_.empty()) release(unread_);
}

void hop_channel::on_hello() {
  is_open_ = channel_.is_encrypted();
  if (is_open_) return send(std::exchange(unsent_, {}));
  status_ = failure(errc::wrong_key, "the channel has no encryption key");
}

void hop_channel::send(std::string_view text) {
  if (!is_open_) return append_bytes(unsent_, text);
  const std::size_t frames = text.size() / max_frame_text + 1;
  reserve_bytes(channel_.output(), text.size() + frames * max_frame_overhead);
  for (std::size_t sent = 0; sent < text.size(); sent += max_frame_text)
    channel_.send(text.substr(sent, max_frame_text));
}

std::string hop_channel::take_output() {
  return std::exchange(channel_.output(), {});
}

}  // namespace lifering::http_detail
