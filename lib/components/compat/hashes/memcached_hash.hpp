// The hash functions for keys in libmemcached (libhashkit) and in twemproxy, which copied them.
#pragma once

#include <cstdint>
#include <lifering/compat.hpp>
#include <string_view>

namespace lifering::compat {

/// Hashes the bytes with the selected function. Aborts if that is `automatic`.
std::uint32_t memcached_hash(ketama::hashes hash, std::string_view bytes) noexcept;

}  // namespace lifering::compat
