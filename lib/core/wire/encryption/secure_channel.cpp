#include "wire/encryption/secure_channel.hpp"

#include <sodium.h>

#include <algorithm>
#include <utility>

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "wire/limits.hpp"

namespace lifering::wire {
namespace {

constexpr std::size_t greeting_versions_size = 2;
constexpr std::size_t greeting_random_size = 16;
constexpr std::size_t frame_length_size = 8;
constexpr std::size_t frame_tag_size = crypto_aead_chacha20poly1305_ietf_ABYTES;

}  // namespace

std::array<std::uint8_t, 12> secure_channel::direction::next_nonce() {
  std::array<std::uint8_t, 12> nonce{};
  for (std::size_t i = 0; i < sizeof frames; ++i)
    nonce[i] = static_cast<std::uint8_t>(frames >> (8 * i));
  ++frames;
  return nonce;
}

secure_channel::secure_channel(const channel_protocol& protocol,
                               std::shared_ptr<const keyring> keys, bool dials, std::string hello)
    : protocol_(protocol), keys_(std::move(keys)), is_dialer_(dials), hello_(std::move(hello)) {
  LIFERING_CHECK(sodium_init() >= 0);
  LIFERING_CHECK(hello_.size() + frame_tag_size <= max_handshake_frame);
  if (dials) send_greeting(primary_key_id());
}

secure_channel::~secure_channel() {
  for (direction* each : {&sending_, &receiving_})
    sodium_memzero(each->key.data(), each->key.size());
}

std::string secure_channel::primary_key_id() const {
  if (!keys_ || keys_->mode() == encryption_mode::off) return {};
  const auto ids = keys_->ids();
  return ids.empty() ? std::string() : ids.front();
}

bool secure_channel::encryption_is_current() const {
  if (is_dialer_) return key_id_ == primary_key_id();
  if (!keys_ || awaited_ == awaited_frame::greeting) return key_id_.empty();
  if (key_id_.empty()) return keys_->mode() != encryption_mode::require;
  return std::ranges::count(keys_->ids(), key_id_) != 0;
}

void secure_channel::send_greeting(std::string key_id) {
  key_id_ = std::move(key_id);
  std::string random(greeting_random_size, '\0');
  randombytes_buf(random.data(), random.size());
  greeting_ = protocol_.magic;
  greeting_ += {static_cast<char>(protocol_.version), static_cast<char>(protocol_.oldest_reader)};
  greeting_ += random + key_id_;
  append_frame(greeting_);
}

result<> secure_channel::wrong_protocol() const {
  return failure(errc::not_a_member,
                 "the peer is not using the lifering " + std::string(protocol_.name) + " protocol");
}

result<> secure_channel::on_greeting(std::string_view peer_greeting) {
  const std::size_t versions_at = protocol_.magic.size();
  const std::size_t key_id_at = versions_at + greeting_versions_size + greeting_random_size;
  if (!peer_greeting.starts_with(protocol_.magic) || peer_greeting.size() < key_id_at)
    return wrong_protocol();
  awaited_ = awaited_frame::hello;
  if (!is_dialer_) send_greeting(std::string(peer_greeting.substr(key_id_at)));

  const auto peer_version = static_cast<std::uint8_t>(peer_greeting[versions_at]);
  const auto peer_oldest_reader = static_cast<std::uint8_t>(peer_greeting[versions_at + 1]);
  if (peer_version < protocol_.oldest_version || peer_oldest_reader > protocol_.version) {
    return failure(errc::wrong_version, "the peer uses " + std::string(protocol_.name) +
                                            " protocol version " + std::to_string(peer_version) +
                                            ", which is incompatible with this node's version " +
                                            std::to_string(protocol_.version) +
                                            "; upgrade one release at a time");
  }
  result<> outcome = begin_encryption(peer_greeting);
  if (outcome) append_frame(hello_);
  return outcome;
}

result<> secure_channel::begin_encryption(std::string_view peer_greeting) {
  const auto derive = [&](std::string_view sender, std::string_view receiver, bool from_dialer,
                          direction& into) {
    const auto purpose = std::string(sender).append(receiver).append(from_dialer ? ">" : "<");
    return static_cast<bool>(keys_->derive(key_id_, purpose, into.key));
  };
  is_encrypted_ = !key_id_.empty();
  if (encryption_is_current() &&
      (!is_encrypted_ || (derive(greeting_, peer_greeting, is_dialer_, sending_) &&
                          derive(peer_greeting, greeting_, !is_dialer_, receiving_)))) {
    return {};
  }
  if (is_dialer_)
    return failure(errc::wrong_key, "the encryption key or mode changed during the handshake");
  return failure(errc::wrong_key,
                 is_encrypted_
                     ? "the peer uses an encryption key that is not in this node's keyring"
                     : "the peer does not use encryption, but this node requires it");
}

std::optional<std::string_view> secure_channel::receive(std::span<char>& input) {
  if (!status_ || input.size() < frame_length_size) return std::nullopt;
  const std::uint64_t length = base::read_little_endian(input.first(frame_length_size));
  if (length > (awaited_ == awaited_frame::message ? protocol_.max_frame : max_handshake_frame))
    status_ = wrong_protocol();
  if (!status_ || length > input.size() - frame_length_size) return std::nullopt;
  const auto frame = input.subspan(frame_length_size, static_cast<std::size_t>(length));
  input = input.subspan(frame_length_size + frame.size());

  if (awaited_ == awaited_frame::greeting) {
    status_ = on_greeting({frame.data(), frame.size()});
    return receive(input);
  }
  auto* bytes = reinterpret_cast<std::uint8_t*>(frame.data());
  if (is_encrypted_ && crypto_aead_chacha20poly1305_ietf_decrypt(
                           bytes, nullptr, nullptr, bytes, frame.size(), nullptr, 0,
                           receiving_.next_nonce().data(), receiving_.key.data()) != 0) {
    status_ = failure(errc::wrong_key, "failed to authenticate an encrypted frame");
    return std::nullopt;
  }
  awaited_ = awaited_frame::message;
  return std::string_view(frame.data(), frame.size() - (is_encrypted_ ? frame_tag_size : 0));
}

void secure_channel::send(std::string_view body) {
  LIFERING_CHECK(awaited_ == awaited_frame::message);
  append_frame(body);
}

void secure_channel::append_frame(std::string_view body) {
  const std::size_t length = body.size() + (is_encrypted_ ? frame_tag_size : 0);
  base::append_little_endian(output_, length, frame_length_size);
  const std::size_t start = output_.size();
  // Without spare room, the next small frame would double a large buffer. Once glibc has freed a
  // block of that size, it retains up to twice as much free memory for each thread.
  if (body.size() > output_.capacity()) output_.reserve(start + length + length / 16);
  output_ += body;
  if (!is_encrypted_) return;
  output_.append(frame_tag_size, '\0');
  auto* bytes = reinterpret_cast<std::uint8_t*>(output_.data() + start);
  crypto_aead_chacha20poly1305_ietf_encrypt(bytes, nullptr, bytes, body.size(), nullptr, 0, nullptr,
                                            sending_.next_nonce().data(), sending_.key.data());
}

}  // namespace lifering::wire
