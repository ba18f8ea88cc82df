// What every header needs: the version, the export macro, an ABI check, and printing.
//
// The build reads the version from here. Until 1.0, a new minor version may change the interface,
// the binary layout and the soname.
#pragma once

#include <cstddef>  // Defines the standard library's configuration macros.
#include <iosfwd>
#include <lifering/detail/format.hpp>

#define LIFERING_VERSION_MAJOR 0
#define LIFERING_VERSION_MINOR 2
#define LIFERING_VERSION_PATCH 0

// LIFERING_API exports a symbol from the shared library. It is empty for the static library, so
// that your shared objects don't export lifering's symbols.
#if defined(LIFERING_SHARED)
#define LIFERING_API __attribute__((visibility("default")))
#else
#define LIFERING_API
#endif

// These two macros change the layout of std::vector and std::string. Referring to a symbol that is
// named after them turns a mismatch with the library into a link error.
#if defined(_GLIBCXX_DEBUG)
#define LIFERING_LAYOUT built_with_GLIBCXX_DEBUG
#elif defined(_GLIBCXX_USE_CXX11_ABI) && !_GLIBCXX_USE_CXX11_ABI
#define LIFERING_LAYOUT built_with_GLIBCXX_USE_CXX11_ABI_0
#else
#define LIFERING_LAYOUT built_without_GLIBCXX_DEBUG
#endif
namespace lifering::needs_a_lifering {
/// A symbol whose name encodes the standard library's ABI settings.
LIFERING_API extern const char LIFERING_LAYOUT;
/// Makes every translation unit need that symbol, so that a mismatch fails to link.
[[gnu::used, gnu::retain]] static const char* const reference = &LIFERING_LAYOUT;
}  // namespace lifering::needs_a_lifering

// Marks a function whose result points into its object. Clang then warns if the result is kept
// longer than the object, as in `const auto* peer = cluster.members().find(name);`.
#if defined(__clang__)
#define LIFERING_LIFETIMEBOUND [[clang::lifetimebound]]
#else
#define LIFERING_LIFETIMEBOUND
#endif

namespace lifering {

/// Prints any value type of lifering as its to_string() does, and so does std::format. The text may
/// change, unless that function specifies it.
template <class Traits, class Value>
auto operator<<(std::basic_ostream<char, Traits>& out, const Value& value)
    -> decltype(static_cast<void>(to_string(value)), out) {
  return out << to_string(value);
}

}  // namespace lifering
