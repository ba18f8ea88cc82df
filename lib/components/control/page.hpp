// The status page, which the build assembles from the files in page/.
#pragma once

#include <string_view>

namespace lifering::control {

/// The page's HTML. Its requests use relative URLs, so it works under any path that ends in a
/// slash.
std::string_view status_page() noexcept;

}  // namespace lifering::control
