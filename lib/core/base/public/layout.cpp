// Turns an ABI mismatch into a link error. Every user of <lifering/detail/config.hpp> refers to the
// symbol defined here, whose name encodes the standard library's settings. A program that was
// compiled with other settings looks for another name, and fails to link.
#include <lifering/detail/config.hpp>

const char lifering::needs_a_lifering::LIFERING_LAYOUT = 0;
