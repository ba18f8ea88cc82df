// A symbol whose name encodes the standard library's layout, so that a mismatch fails to link.
#include <lifering/config.hpp>

const char lifering::needs_a_lifering::LIFERING_LAYOUT = 0;
