// MD5 (RFC 1321), as the clients of the ketama family place keys and servers with it: four words of
// a digest. It guards nothing here. Our own, since no library that has it is on every system, and
// some refuse it by their configuration (OpenSSL in FIPS mode).
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace lifering::compat {

/// The digest's sixteen bytes as little-endian words.
std::array<std::uint32_t, 4> md5_words(std::string_view bytes) noexcept;

}  // namespace lifering::compat
