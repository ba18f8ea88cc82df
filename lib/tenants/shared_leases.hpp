// The lease store also keeps the id of the group's state store. All members share it already, so a
// member that was given another state store finds out, even if it starts alone.
#pragma once

#include <lifering/ownership/lease_store.hpp>
#include <lifering/ring/hash.hpp>
#include <memory>
#include <string>
#include <utility>

#include "base/run_catching.hpp"
#include "base/threads/mutex.hpp"

namespace lifering::tenants_detail {

/// Lets us use the lease store beside `ownership`. A store need not support concurrent calls.
class shared_leases final : public lease_store {
  using milliseconds = std::chrono::milliseconds;

 public:
  shared_leases(std::shared_ptr<lease_store> store, const std::string& cluster,
                const std::string& name)
      : store_(std::move(store)),
        group_("tenants-" + std::to_string(crc32(cluster + ' ' + name))) {}

  /// Returns the id of the group's state store. If there is none, registers `if_none`. If that is
  /// empty, registers nothing, and returns an empty id.
  result<std::string> state_store_id(const std::string& if_none, milliseconds timeout) {
    std::string id;
    const result<> ran = base::run_catching([&] {
      const std::string key = "state-store";
      auto found = get(group_, {key}, timeout).or_throw();
      if (found.empty() && if_none.empty()) return;
      if (found.empty()) {
        write(group_, {key, "", if_none}, timeout).or_throw();
        found = get(group_, {key}, timeout).or_throw();
      }
      id = found.at(0).value;
    });
    if (!ran) return failure(ran);
    return id;
  }

  result<std::vector<lease_record>> list(const std::string& group, milliseconds timeout) override {
    const base::unique_lock lock(mutex_);
    return store_->list(group, timeout);
  }
  result<std::vector<lease_record>> get(const std::string& group,
                                        const std::vector<std::string>& keys,
                                        milliseconds timeout) override {
    const base::unique_lock lock(mutex_);
    return store_->get(group, keys, timeout);
  }
  result<std::optional<std::string>> write(const std::string& group, const lease_record& record,
                                           milliseconds timeout) override {
    const base::unique_lock lock(mutex_);
    return store_->write(group, record, timeout);
  }
  result<bool> erase(const std::string& group, const std::string& key, const std::string& version,
                     milliseconds timeout) override {
    const base::unique_lock lock(mutex_);
    return store_->erase(group, key, version, timeout);
  }

 private:
  const std::shared_ptr<lease_store> store_;
  const std::string group_;
  base::mutex mutex_;
};

}  // namespace lifering::tenants_detail
