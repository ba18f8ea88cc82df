// Lets a program replace the bearer tokens of a member's running server.
#pragma once

#include <lifering/cluster/monitor.hpp>

#include "control/server/access.hpp"
#include "internal/host.hpp"

namespace lifering::control {

/// The access control of a member's server. It is a component, so that it can be found through the
/// member, which must outlive it.
class member_access final : public access_control, public component {
 public:
  explicit member_access(const cluster& member)
      : access_control(monitor(member).settings(), log_of(member)), host_(member, *this) {}

  /// Calls replace_tokens() if the member has a server. Thread-safe.
  static void replace_tokens_of(const cluster& member, const options& next) {
    for_each_component(member, [&next](component& each) {
      if (auto* const access = dynamic_cast<member_access*>(&each)) access->replace_tokens(next);
    });
  }

 private:
  host host_;
};

}  // namespace lifering::control
