#include "sim/checks/trace.hpp"

#include <cstdio>
#include <lifering/ring/hash.hpp>

#include "ring/hashing/mix64.hpp"

namespace lifering::sim {

void trace::note(member_id member, std::uint64_t kind, std::uint64_t value) {
  using ring_detail::mix64;
  const auto time = static_cast<std::uint64_t>(clock_.elapsed().count());
  hash_ = mix64(hash_ ^ mix64(time * 0x9e37'79b9'7f4a'7c15U + member)) + mix64(value + kind);
}

void trace::note(member_id member, std::uint64_t kind, std::span<const std::uint8_t> bytes) {
  const auto* text = reinterpret_cast<const char*>(bytes.data());
  note(member, kind, (std::uint64_t{bytes.size()} << 32) | crc32({text, bytes.size()}));
}

void trace::line(member_id member, std::string_view text) const {
  char stamp[48];
  const auto microseconds = clock_.elapsed().count() / 1000;
  std::snprintf(stamp, sizeof stamp, "%8lld.%06lld %5u  ",
                static_cast<long long>(microseconds / 1'000'000),
                static_cast<long long>(microseconds % 1'000'000), member);
  lines_(std::string(stamp).append(text));
}

}  // namespace lifering::sim
