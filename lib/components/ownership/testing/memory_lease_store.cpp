// testing::memory_lease_store, which keeps lease records in a map.
#include <atomic>
#include <cstdint>
#include <lifering/ownership/testing.hpp>
#include <map>

#include "base/threads/mutex.hpp"

namespace lifering::testing {

/// One client's connection to the shared records. Its calls fail while it is stopped. They also
/// fail while its `parent`, the connection from which connect() created it, is stopped.
struct memory_lease_store::connection {
  using group = std::map<std::string, lease_record>;
  /// The contents of the store, which all connections share.
  struct records {
    base::mutex mutex;
    std::map<std::string, group> groups LIFERING_GUARDED_BY(mutex);
    std::uint64_t last_version LIFERING_GUARDED_BY(mutex) = 0;
  };

  /// Calls `work` with the records of the group and a new version string for a write. Returns the
  /// error `unreachable` instead if the store is stopped.
  template <class Value>
  result<Value> with_group(const std::string& name, auto work) {
    for (const connection* each = this; each != nullptr; each = each->parent.get()) {
      if (each->is_stopped)
        return failure(errc::unreachable, "the in-memory lease store is stopped");
    }
    const base::unique_lock lock(all->mutex);
    return work(all->groups[name], std::to_string(++all->last_version));
  }

  std::shared_ptr<records> all = std::make_shared<records>();
  std::shared_ptr<const connection> parent;
  std::atomic<bool> is_stopped{false};
};

memory_lease_store::memory_lease_store() : connection_(std::make_shared<connection>()) {}
memory_lease_store::~memory_lease_store() = default;

std::shared_ptr<memory_lease_store> memory_lease_store::connect() {
  auto other = std::make_shared<memory_lease_store>();
  other->connection_->all = connection_->all;
  other->connection_->parent = connection_;
  return other;
}

void memory_lease_store::stop() {
  connection_->is_stopped = true;
}

void memory_lease_store::start() {
  connection_->is_stopped = false;
}

void memory_lease_store::wipe() {
  const base::unique_lock lock(connection_->all->mutex);
  connection_->all->groups.clear();
}

result<std::vector<lease_record>> memory_lease_store::list(const std::string& group,
                                                           std::chrono::milliseconds) {
  return connection_->with_group<std::vector<lease_record>>(
      group, [](connection::group& records, std::string) {
        std::vector<lease_record> found;
        for (const auto& [key, record] : records)
          found.push_back(record);
        return found;
      });
}

result<std::vector<lease_record>> memory_lease_store::get(const std::string& group,
                                                          const std::vector<std::string>& keys,
                                                          std::chrono::milliseconds) {
  return connection_->with_group<std::vector<lease_record>>(
      group, [&](connection::group& records, std::string) {
        std::vector<lease_record> found;
        for (const std::string& key : keys) {
          if (records.contains(key)) found.push_back(records.at(key));
        }
        return found;
      });
}

result<std::optional<std::string>> memory_lease_store::write(const std::string& group,
                                                             const lease_record& record,
                                                             std::chrono::milliseconds) {
  return connection_->with_group<std::optional<std::string>>(
      group, [&](connection::group& records, std::string version) -> std::optional<std::string> {
        const auto found = records.find(record.key);
        if ((found == records.end() ? "" : found->second.version) != record.version) return {};
        records[record.key] = {record.key, version, record.value};
        return version;
      });
}

result<bool> memory_lease_store::erase(const std::string& group, const std::string& key,
                                       const std::string& version, std::chrono::milliseconds) {
  return connection_->with_group<bool>(group, [&](connection::group& records, std::string) {
    return records.contains(key) && records.at(key).version == version && records.erase(key) == 1;
  });
}

}  // namespace lifering::testing
