// Freezes a member as SIGSTOP would: its port stays open, and nothing responds there.
#pragma once

#include <future>
#include <lifering/cluster.hpp>
#include <memory>

#include "cluster/test_hooks.hpp"

namespace lifering_test {

/// The member is frozen while this object lives. It must be running, and must outlive this object.
class freezer {
 public:
  explicit freezer(const lifering::cluster& member) {
    const auto frozen = std::make_shared<std::promise<void>>();
    lifering::cluster_detail::post_to_protocol_thread(
        member, [frozen, thawed = thawed_.get_future().share()] {
          frozen->set_value();
          thawed.wait();
        });
    frozen->get_future().wait();
  }
  ~freezer() { thawed_.set_value(); }

 private:
  std::promise<void> thawed_;
};

}  // namespace lifering_test
