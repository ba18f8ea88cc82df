// An event listener that is removed at the end of a scope.
#pragma once

#include <lifering/cluster.hpp>
#include <utility>

namespace lifering::control {

class subscription {
 public:
  subscription(cluster& member, cluster::event_handler listener)
      : cluster_(member), id_(member.on_event(std::move(listener))) {}
  ~subscription() { cluster_.remove_listener(id_); }
  subscription(const subscription&) = delete;
  subscription& operator=(const subscription&) = delete;

 private:
  cluster& cluster_;
  const listener_id id_;
};

}  // namespace lifering::control
