// MD5 (RFC 1321), with which ketama clients hash keys and servers. It has no security purpose here.
// We implement it ourselves because no library with MD5 is installed everywhere, and because some
// refuse to compute it, as OpenSSL does in FIPS mode.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace lifering::compat {

/// Returns the 16-byte MD5 digest as four little-endian words.
std::array<std::uint32_t, 4> md5_words(std::string_view bytes) noexcept;

}  // namespace lifering::compat
