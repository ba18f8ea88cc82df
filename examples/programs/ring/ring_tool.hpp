// The commands that compute rings without a network: `lifering ring`, alias lifering-ring.
#pragma once

namespace ring_tool {

/// Takes the arguments of main(), and returns the exit code.
int run(int count, char** words);

}  // namespace ring_tool
