#include "cache/wire/framing.hpp"

#include <sodium.h>

#include "base/check.hpp"
#include "base/text.hpp"
#include "cache/wire/codec.hpp"

namespace lifering::cache_detail {
namespace {

/// A sender adds no further message to a frame that has reached this size.
constexpr std::size_t frame_target_size = 64 << 10;
/// The largest frame, in bytes: the largest value, plus room for whatever is sent with it.
constexpr std::size_t max_frame = max_value_size + (1 << 20);
constexpr wire::channel_protocol cache_protocol{.magic = "lifering-shards",
                                                .name = "cache",
                                                .version = protocol_version,
                                                .oldest_version = oldest_version,
                                                .oldest_reader = oldest_reader,
                                                .max_frame = max_frame};

}  // namespace

std::uint64_t random_number() {
  LIFERING_CHECK(sodium_init() >= 0);
  std::uint64_t value = 0;
  randombytes_buf(&value, sizeof value);
  return value;
}

std::uint64_t commitment_to(std::uint64_t secret) {
  std::string bytes;
  append_number(bytes, secret);
  return digest_of(bytes);
}

framing::framing(const credentials& identity, bool dials)
    : identity_(identity),
      is_dialer_(dials),
      channel_(cache_protocol, identity.keys, dials, own_hello()) {}

// A later version may append fields.
std::string framing::own_hello() const {
  std::string hello;
  append_number(hello, identity_.id);
  append_number(hello, is_dialer_ ? identity_.secret : commitment_to(identity_.secret));
  append_number(hello, identity_.has_group ? 1 : 0);
  append_number(hello, identity_.settings.shard_bits);
  append_number(hello, service_name().size());
  return hello + service_name();
}

void framing::on_hello(std::string_view hello) {
  const node_id id = take_number(hello);
  const std::uint64_t proof = take_number(hello);
  peer_has_group_ = take_number(hello) != 0;
  const std::uint64_t shard_bits = take_number(hello);
  const auto name_size = static_cast<std::size_t>(take_number(hello));
  if (const std::string_view name = hello.substr(0, name_size); name != service_name()) {
    fail("cluster or cache name mismatch: the peer has " + base::quoted(name) +
         ", but this node has " + base::quoted(service_name()));
  } else if (shard_bits != identity_.settings.shard_bits) {
    fail("segment_bits mismatch: the peer has " + std::to_string(shard_bits) +
         ", but this node has " + std::to_string(identity_.settings.shard_bits) +
         "; set the same value on all cache nodes");
    met_incompatible_group_ = peer_has_group_;
  } else if (id == 0 || id == identity_.id) {
    fail(
        "the peer's node ID is zero or the same as this node's ID; check the advertised addresses");
  } else {
    peer_ = id;
    commitment_ = is_dialer_ ? proof : commitment_to(proof);
  }
}

void framing::on_frame(std::string_view body, std::vector<message>& messages) {
  has_receipt_ = has_receipt_ || body.empty();
  for (const std::size_t size = body.size(); !body.empty();) {
    // An honest sender starts a new frame once the current one has `frame_target_size` bytes.
    // Reject a message that begins later in its frame, so that a hostile peer can't make us decode
    // a huge number of messages in one step.
    const bool overlong = size - body.size() >= frame_target_size;
    auto next = decode(body, identity_.settings);
    if (!next || overlong) return fail("received a malformed frame");
    messages.push_back(std::move(*next));
  }
}

std::size_t framing::consume(std::span<char> input, std::vector<message>& messages) {
  const std::size_t size = input.size();
  while (error_.empty() && (peer_ == 0 || is_authenticated())) {
    const auto body = channel_.receive(input);
    if (!body) break;
    peer_ == 0 ? on_hello(*body) : on_frame(*body, messages);
  }
  if (!channel_.status()) fail(channel_.status().message());
  met_incompatible_group_ |= channel_.status().error() == errc::wrong_version;
  return size - input.size();
}

void framing::send(const message& outgoing) {
  LIFERING_CHECK(peer_ != 0);
  encode(outgoing, next_frame_);
  if (next_frame_.size() >= frame_target_size) output();
}

std::string& framing::output() {
  if (!next_frame_.empty()) channel_.send(next_frame_);
  next_frame_.clear();
  return channel_.output();
}

void framing::release_buffers() {
  for (std::string* each : {&next_frame_, &channel_.output()}) {
    if (each->empty()) each->shrink_to_fit();
  }
}

}  // namespace lifering::cache_detail
