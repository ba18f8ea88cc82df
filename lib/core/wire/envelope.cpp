#include "wire/envelope.hpp"

#include <array>

#include "base/bytes.hpp"
#include "base/check.hpp"
#include "swim/values/message.hpp"
#include "wire/limits.hpp"

namespace lifering::wire {
namespace {

constexpr std::array<std::uint8_t, 2> magic{'l', 'r'};
constexpr std::uint8_t encrypted_flag = 1;
constexpr std::uint8_t streams_only_flag = 2;

constexpr std::size_t version_offset = 2;
/// The byte with the oldest protocol version that can read the packet.
constexpr std::size_t oldest_reader_offset = 3;
constexpr std::size_t flags_offset = 4;
constexpr std::size_t id_size_offset = 5;
constexpr std::size_t payload_size_offset = 6;

static_assert(payload_size_offset + 4 == envelope_prefix_size);
static_assert(max_packet < (std::uint64_t{1} << 32));

}  // namespace

decode_error read_prefix(bytes_view bytes, std::size_t& total_size) noexcept {
  for (std::size_t i = 0; i < magic.size() && i < bytes.size(); ++i) {
    if (bytes[i] != magic[i]) return decode_error::not_ours;
  }
  if (bytes.size() < envelope_prefix_size) return decode_error::truncated;
  // Check the version first, because a later version may use the other fields differently.
  const std::uint8_t version = bytes[version_offset];
  const std::uint8_t reader = bytes[oldest_reader_offset];
  const bool is_readable =
      version >= oldest_version && reader != 0 && reader <= version && reader <= protocol_version;
  if (!is_readable) return decode_error::wrong_version;
  if ((bytes[flags_offset] & ~(encrypted_flag | streams_only_flag)) != 0)
    return decode_error::bad_field;
  const std::size_t id_size = bytes[id_size_offset];
  if (id_size == 0) return decode_error::bad_field;
  if (id_size > swim::max_cluster_id) return decode_error::over_limit;
  const auto payload_size =
      static_cast<std::size_t>(base::read_big_endian(bytes.subspan(payload_size_offset, 4)));
  if (payload_size > max_packet) return decode_error::over_limit;
  total_size = envelope_prefix_size + id_size + payload_size;
  return decode_error::none;
}

decode_error read_envelope(bytes_view bytes, envelope& out) noexcept {
  std::size_t total_size = 0;
  if (const auto error = read_prefix(bytes, total_size); error != decode_error::none) return error;
  if (bytes.size() < total_size) return decode_error::truncated;
  if (bytes.size() > total_size) return decode_error::trailing_bytes;
  const std::size_t id_size = bytes[id_size_offset];
  const auto id = bytes.subspan(envelope_prefix_size, id_size);
  out.encrypted = (bytes[flags_offset] & encrypted_flag) != 0;
  out.streams_only = (bytes[flags_offset] & streams_only_flag) != 0;
  out.cluster_id = {reinterpret_cast<const char*>(id.data()), id.size()};
  out.header = bytes.first(envelope_prefix_size + id_size);
  out.payload = bytes.subspan(envelope_prefix_size + id_size);
  return decode_error::none;
}

std::string describe_versions(bytes_view bytes) {
  LIFERING_CHECK(bytes.size() >= envelope_prefix_size);
  return "incompatible protocol version: the peer uses version " +
         std::to_string(bytes[version_offset]) +
         " (minimum supported: " + std::to_string(bytes[oldest_reader_offset]) +
         "), but this member uses version " + std::to_string(protocol_version) +
         " (minimum supported: " + std::to_string(oldest_version) + ")";
}

void append_header(std::string_view cluster_id, bool encrypted, std::size_t payload_size,
                   std::vector<std::uint8_t>& out, bool streams_only) {
  LIFERING_CHECK(!cluster_id.empty() && cluster_id.size() <= swim::max_cluster_id);
  LIFERING_CHECK(payload_size <= max_packet);
  out.insert(out.end(), magic.begin(), magic.end());
  out.push_back(protocol_version);
  out.push_back(oldest_reader);
  out.push_back(static_cast<std::uint8_t>((encrypted ? encrypted_flag : 0) |
                                          (streams_only ? streams_only_flag : 0)));
  out.push_back(static_cast<std::uint8_t>(cluster_id.size()));
  base::append_big_endian(out, payload_size, 4);
  out.insert(out.end(), cluster_id.begin(), cluster_id.end());
}

}  // namespace lifering::wire
