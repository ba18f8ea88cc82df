// What every header of lifering needs: the version, the macro that exports a symbol from the shared
// library, a link-time check of the standard library's ABI, and printing to streams.
//
// The three numbers below are the only place where the version is written: the build reads them
// from here. Until 1.0, a new minor version may change the interface and the binary layout, and the
// soname follows it.
#pragma once

#include <cstddef>  // Defines the standard library's configuration macros.
#include <iosfwd>

#define LIFERING_VERSION_MAJOR 0
#define LIFERING_VERSION_MINOR 1
#define LIFERING_VERSION_PATCH 0

// Symbols are hidden unless they are declared with LIFERING_API. The build defines LIFERING_SHARED
// for the shared library and for its users. For the static library the macro is empty, so that a
// shared object of yours that links lifering does not export lifering's symbols by accident.
#if defined(LIFERING_SHARED)
#define LIFERING_API __attribute__((visibility("default")))
#else
#define LIFERING_API
#endif

// The two macros below change the memory layout of std::vector and std::string. A program that sets
// them differently from the library would crash. To turn that into a link error, every file that
// includes this header refers to a symbol that only a library with the same settings defines.
#if defined(_GLIBCXX_DEBUG)
#define LIFERING_LAYOUT built_with_GLIBCXX_DEBUG
#elif defined(_GLIBCXX_USE_CXX11_ABI) && !_GLIBCXX_USE_CXX11_ABI
#define LIFERING_LAYOUT built_with_GLIBCXX_USE_CXX11_ABI_0
#else
#define LIFERING_LAYOUT built_without_GLIBCXX_DEBUG
#endif
namespace lifering::needs_a_lifering {
LIFERING_API extern const char LIFERING_LAYOUT;
[[gnu::used, gnu::retain]] static const char* const reference = &LIFERING_LAYOUT;
}  // namespace lifering::needs_a_lifering

// Marks a function whose result points into its object. Clang then warns if the result is kept
// longer than the object, as in `const auto* owner = cluster.ring().owner(key);`.
#if defined(__clang__)
#define LIFERING_LIFETIMEBOUND [[clang::lifetimebound]]
#else
#define LIFERING_LIFETIMEBOUND
#endif

namespace lifering {

/// Prints any value type of lifering, as its to_string() does. The text is meant for people, logs
/// and test reports. Its format may change, unless that to_string() specifies it. `member_names`
/// and `service_map` are not covered, because they are containers of the standard library.
template <class Traits, class Value>
auto operator<<(std::basic_ostream<char, Traits>& out, const Value& value)
    -> decltype(static_cast<void>(to_string(value)), out) {
  return out << to_string(value);
}

}  // namespace lifering
