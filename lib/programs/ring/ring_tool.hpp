// `lifering ring`: the commands that compute rings without a network.
#pragma once

#include <span>

namespace ring_tool {

/// Takes the words after `ring`, and returns the exit code.
int run(std::span<const char* const> words);

}  // namespace ring_tool
