// Internal. How the library throws for a programming error.
#pragma once

#include <lifering/error.hpp>
#include <optional>

namespace lifering {

/// Throws std::system_error if there is a problem. The exception's what() is the problem's text.
LIFERING_API void throw_if(const std::optional<problem>& found);

}  // namespace lifering
