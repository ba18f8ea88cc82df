#include "cache/wire/framing.hpp"

#include <sodium.h>

#include <algorithm>

#include "base/check.hpp"
#include "base/text.hpp"
#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {
namespace {

constexpr std::string_view protocol_name = "lifering-shards";
constexpr std::size_t versions_size = 2;
constexpr std::size_t nonce_size = 16;
constexpr std::size_t greeting_size = protocol_name.size() + versions_size + nonce_size;
constexpr std::size_t length_size = 8;
constexpr std::size_t tag_size = crypto_aead_chacha20poly1305_ietf_ABYTES;
constexpr std::size_t handshake_frame_max = 512;
constexpr std::size_t frame_target = 64 << 10;
constexpr std::size_t frame_max = value_size_max + (1 << 20);

}  // namespace

std::uint64_t random_number() {
  LIFERING_CHECK(sodium_init() >= 0);
  std::uint64_t value = 0;
  randombytes_buf(&value, sizeof value);
  return value;
}

std::uint64_t fingerprint_of(std::uint64_t secret) {
  std::string bytes;
  append_number(bytes, secret);
  return digest_of(bytes);
}

std::array<std::uint8_t, 12> framing::direction::next_nonce() {
  std::array<std::uint8_t, 12> nonce{};
  for (std::size_t i = 0; i < sizeof frames; ++i)
    nonce[i] = static_cast<std::uint8_t>(frames >> (8 * i));
  ++frames;
  return nonce;
}

framing::framing(const credentials& ours, bool dials) : ours_(ours), dials_(dials) {
  if (!dials) return;
  key_id_ = primary_key();
  send_greeting();
}

framing::~framing() {
  for (direction* each : {&sending_, &receiving_})
    sodium_memzero(each->key.data(), each->key.size());
}

std::string framing::primary_key() const {
  if (!ours_.keys || ours_.keys->mode() == encryption_mode::off) return {};
  const auto ids = ours_.keys->ids();
  return ids.empty() ? std::string() : ids.front();
}

bool framing::key_is_current() const {
  if (dials_) return key_id_ == primary_key();
  if (!ours_.keys || !greeted_) return key_id_.empty();
  if (key_id_.empty()) return ours_.keys->mode() != encryption_mode::require;
  return std::ranges::count(ours_.keys->ids(), key_id_) != 0;
}

void framing::send_greeting() {
  greeting_ = protocol_name;
  greeting_ += {static_cast<char>(protocol_version), static_cast<char>(oldest_reader)};
  while (greeting_.size() < greeting_size)
    append_number(greeting_, random_number());
  greeting_ += key_id_;
  send_frame(greeting_);
}

void framing::on_greeting(std::string_view theirs) {
  if (!theirs.starts_with(protocol_name) || theirs.size() < greeting_size) {
    fault_ = "it speaks another protocol";
    return;
  }
  greeted_ = true;
  if (!dials_) {
    key_id_ = theirs.substr(greeting_size);
    send_greeting();
  }
  peer_version_ = static_cast<std::uint8_t>(theirs[protocol_name.size()]);
  const auto needed = static_cast<std::uint8_t>(theirs[protocol_name.size() + 1]);
  if (peer_version_ < oldest_version || needed > protocol_version) {
    fault_ = "it speaks version " + std::to_string(peer_version_) +
             " of the nodes' protocol, and we speak version " + std::to_string(protocol_version) +
             "; upgrade through each release in between";
    met_incompatible_group_ = true;
    return;
  }
  const auto derive = [&](std::string_view sender, std::string_view receiver, bool from_dialer,
                          direction& into) {
    const auto purpose = std::string(sender).append(receiver).append(from_dialer ? ">" : "<");
    return static_cast<bool>(ours_.keys->derive(key_id_, purpose, into.key));
  };
  encrypted_ = !key_id_.empty();
  if (!key_is_current() || (encrypted_ && !(derive(greeting_, theirs, dials_, sending_) &&
                                            derive(theirs, greeting_, !dials_, receiving_)))) {
    fault_ = encrypted_ ? "it encrypts with a key that we don't hold"
                        : "it doesn't encrypt, as we require";
    return;
  }
  send_hello();
}

// A later version may append fields.
void framing::send_hello() {
  std::string hello;
  append_number(hello, ours_.session);
  append_number(hello, dials_ ? ours_.secret : fingerprint_of(ours_.secret));
  append_number(hello, ours_.has_group ? 1 : 0);
  append_number(hello, ours_.settings.shard_bits);
  append_number(hello, service().size());
  send_frame(hello + service());
}

void framing::on_hello(std::string_view theirs) {
  const session_id id = take_number(theirs);
  const std::uint64_t proof = take_number(theirs);
  peer_has_group_ = take_number(theirs) != 0;
  const std::uint64_t shard_bits = take_number(theirs);
  const auto name_size = static_cast<std::size_t>(take_number(theirs));
  if (const std::string_view name = theirs.substr(0, name_size); name != service()) {
    fault_ = "it runs " + base::quoted(name) + ", but we run " + base::quoted(service());
  } else if (shard_bits != ours_.settings.shard_bits) {
    fault_ = "its shard_bits is " + std::to_string(shard_bits) + ", and ours is " +
             std::to_string(ours_.settings.shard_bits) + "; give all nodes the same";
    met_incompatible_group_ = peer_has_group_;
  } else if (id == 0 || id == ours_.session) {
    fault_ = "it is this very node";
  } else {
    peer_ = id;
    fingerprint_ = dials_ ? proof : fingerprint_of(proof);
  }
}

void framing::on_frame(std::span<char> frame, std::vector<message>& messages) {
  std::string_view body(frame.data(), frame.size());
  if (!greeted_) return on_greeting(body);
  if (encrypted_) {
    auto* bytes = reinterpret_cast<std::uint8_t*>(frame.data());
    if (crypto_aead_chacha20poly1305_ietf_decrypt(bytes, nullptr, nullptr, bytes, frame.size(),
                                                  nullptr, 0, receiving_.next_nonce().data(),
                                                  receiving_.key.data()) != 0) {
      fault_ = "a frame failed authentication";
      return;
    }
    body.remove_suffix(tag_size);
  }
  if (peer_ == 0) return on_hello(body);
  has_receipt_ = has_receipt_ || body.empty();
  for (const std::size_t size = body.size(); !body.empty();) {
    const bool overlong = size - body.size() >= frame_target;  // Bounds the messages of a frame.
    auto next = decode(body, ours_.settings);
    if (!next || overlong) {
      fault_ = "it sent a malformed frame";
      return;
    }
    messages.push_back(std::move(*next));
  }
}

std::size_t framing::consume(std::span<char> input, std::vector<message>& messages) {
  std::size_t used = 0;
  while (fault_.empty() && (peer_ == 0 || is_believed()) && input.size() - used >= length_size) {
    std::string_view rest(input.data() + used, input.size() - used);
    const std::uint64_t length = take_number(rest);
    if (length > (peer_ == 0 ? handshake_frame_max : frame_max)) {
      fault_ = "it speaks another protocol";
    }
    if (!fault_.empty() || length > rest.size()) break;
    const auto frame = input.subspan(used + length_size, static_cast<std::size_t>(length));
    on_frame(frame, messages);
    used += length_size + frame.size();
  }
  return used;
}

void framing::send_frame(std::string_view body) {
  append_number(output_, body.size() + (encrypted_ ? tag_size : 0));
  const std::size_t start = output_.size();
  if (body.size() > output_.capacity()) output_.reserve(start + body.size() + tag_size);
  output_ += body;
  if (!encrypted_) return;
  output_.append(tag_size, '\0');
  auto* bytes = reinterpret_cast<std::uint8_t*>(output_.data() + start);
  crypto_aead_chacha20poly1305_ietf_encrypt(bytes, nullptr, bytes, body.size(), nullptr, 0, nullptr,
                                            sending_.next_nonce().data(), sending_.key.data());
}

void framing::send(const message& what) {
  LIFERING_CHECK(peer_ != 0);
  encode(what, batch_);
  if (batch_.size() >= frame_target) output();
}

std::string& framing::output() {
  if (!batch_.empty()) send_frame(batch_);
  batch_.clear();
  return output_;
}

void framing::release_buffers() {
  for (std::string* each : {&batch_, &output_}) {
    if (each->empty()) each->shrink_to_fit();
  }
}

}  // namespace lifering::cache_detail
