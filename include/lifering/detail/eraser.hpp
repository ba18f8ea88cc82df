// Internal. The part of a named state_map that communicates with other members.
#pragma once

#include <chrono>
#include <functional>
#include <lifering/cluster.hpp>
#include <memory>
#include <string_view>

namespace lifering {
struct state_map_options;
}

namespace lifering::state_detail {

/// Implements state_map::erase_on_owner().
class LIFERING_API eraser {
 public:
  virtual ~eraser() = default;

  virtual result<> erase(std::string_view key, std::chrono::milliseconds timeout) = 0;
  virtual pending_call erase(std::string_view key, std::chrono::milliseconds timeout,
                             callback<result<>>& done) = 0;

  /// Fails the pending calls, and waits for their callbacks. Call it once, before the destructor.
  virtual void close() = 0;
};

/// Invalidates a key's local object. It must neither block nor run the application's code.
using invalidator = std::function<void(std::string_view key)>;

/// Throws errc::name_in_use.
LIFERING_API std::shared_ptr<eraser> start_eraser(cluster& member, const state_map_options& options,
                                                  invalidator invalidate);

}  // namespace lifering::state_detail
