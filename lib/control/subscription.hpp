// An event listener that is removed at the end of a scope.
#pragma once

#include <lifering/cluster.hpp>
#include <utility>

namespace lifering::control {

class subscription {
 public:
  subscription(cluster& member, std::function<void(const event&)> function)
      : listener_(member.on_event(std::move(function))) {}
  ~subscription() { listener_.remove(); }
  subscription(const subscription&) = delete;
  subscription& operator=(const subscription&) = delete;

 private:
  const lifering::listener listener_;
};

}  // namespace lifering::control
