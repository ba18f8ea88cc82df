// The version of lifering, the mark that exports a symbol from its shared library, and the check
// that a program sees the standard library's types as the library does.
//
// The three numbers below are the only place where the version is written: the build reads them
// from here. Until 1.0, a new minor version may change the interface and the binary layout, and the
// soname follows it.
#pragma once

#include <cstddef>  // Defines what the standard library is set to.

#define LIFERING_VERSION_MAJOR 0
#define LIFERING_VERSION_MINOR 1
#define LIFERING_VERSION_PATCH 0

// Everything in the library is hidden unless it is marked. The build defines LIFERING_SHARED for
// the shared library and for its users; in the static one the mark is empty, so that a
// program's own shared objects which absorb lifering don't export it by accident.
#if defined(LIFERING_SHARED)
#define LIFERING_API __attribute__((visibility("default")))
#else
#define LIFERING_API
#endif

// Vectors and strings are laid out differently under these two macros. Each file that includes this
// refers to a name which only a library built alike has, so that the linker refuses any other.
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

// Clang warns where what a marked function returns would outlive its object, as a node that is
// taken from a view that nobody keeps.
#if defined(__clang__)
#define LIFERING_LIFETIMEBOUND [[clang::lifetimebound]]
#else
#define LIFERING_LIFETIMEBOUND
#endif
