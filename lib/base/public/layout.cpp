// Defines the symbol that every user of <lifering/detail/config.hpp> refers to. Its name says with
// which settings of the standard library we were compiled, so a program with other settings fails
// to link.
#include <lifering/detail/config.hpp>

const char lifering::needs_a_lifering::LIFERING_LAYOUT = 0;
