// The cryptography of <lifering/detail/forwarding_proof.hpp>.
#pragma once

#include <string>
#include <string_view>

namespace lifering::wire {

/// A random secret of 120 bits, as 20 characters of Base64.
std::string make_call_secret();

/// The keyed BLAKE2b of a call, in Base64. Empty unless the secret has 16 to 64 bytes.
std::string sign_call(std::string_view secret, std::string_view method, std::string_view key);

/// Whether sign_call() returns `signature`. Compares in constant time.
bool is_call_signature(std::string_view signature, std::string_view secret, std::string_view method,
                       std::string_view key);

}  // namespace lifering::wire
