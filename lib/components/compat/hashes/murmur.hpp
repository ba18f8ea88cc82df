// The variants of MurmurHash (Appleby, public domain) that other systems use for keys. They read
// their input as little-endian words on every machine.
#pragma once

#include <cstdint>
#include <string_view>

namespace lifering::compat {

/// The 32-bit MurmurHash2, which Kafka, libmemcached and twemproxy use.
std::uint32_t murmur2(std::string_view bytes, std::uint32_t seed) noexcept;

/// MurmurHash3_x86_32, which libmemcached uses.
std::uint32_t murmur3(std::string_view bytes, std::uint32_t seed) noexcept;

/// MurmurHash64A, which Envoy uses. It is also the std::hash of libstdc++.
std::uint64_t murmur2_64(std::string_view bytes, std::uint64_t seed) noexcept;

}  // namespace lifering::compat
