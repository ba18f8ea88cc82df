// The thread that monitors the state store as a whole. It checks that the store is the group's
// and works, reads its clock, detects rollbacks, and removes what has expired.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <lifering/tenants.hpp>
#include <memory>
#include <set>
#include <string>
#include <thread>

#include "base/threads/mutex.hpp"
#include "tenants/rollback_watch.hpp"
#include "tenants/shared_leases.hpp"
#include "tenants/store_health.hpp"

namespace lifering::tenants_detail {

/// Runs `store_health` and `rollback_watch`. Thread-safe.
class store_watch {
 public:
  /// Receives the errors and losses that the watch finds, on its thread.
  using notice_handler = std::function<void(const holder::notice&, const record_version&)>;

  store_watch(cluster& members, std::shared_ptr<state_store> states, const tenants_options& options,
              notice_handler on_notice);
  /// From now until stop(), it tells `keys` whether to hold tenants.
  void start(std::shared_ptr<shared_leases> leases, ownership& keys);
  void stop();

  /// See store_health. may_serve() takes no lock.
  bool may_serve() const { return may_serve_; }
  std::string error_message();
  /// The error of the last removal of expired responses, if any.
  std::string removal_error();

  /// An estimate of the store's clock, or 0 if the store has never responded. Takes no lock.
  store_time time_at(base::time_point now) const;
  /// Takes a time that the store has just returned.
  void set_time(store_time time);

  /// See member_snapshot::reloads. Takes no lock.
  std::uint64_t reloads() const { return reloads_; }
  /// Takes an event of a tenant's state machine. Returns whether it is a loss of writes that was
  /// not known yet.
  bool take_notice(const holder::notice& found, const record_version& known);

 private:
  void run();
  /// One check of the store. Throws the store's errors.
  void check();
  /// Publishes the id of the group's state store by gossip, or withdraws it if `id` is empty.
  void advertise(const std::string& id);
  /// The ids that members advertise.
  std::set<std::string> ids_from_peers() const;
  /// Whether one of a few other members reports that the store works for it.
  bool has_working_peer();
  void reload_all() LIFERING_REQUIRES(mutex_);

  cluster& cluster_;
  const std::shared_ptr<state_store> states_;
  const tenants_options& options_;
  const notice_handler on_notice_;
  const std::string topic_;  ///< Of the query whether the store works.
  /// The entry of member::services that has store_health::group_id().
  const std::string id_service_;
  // These two are used by the thread, and by stop() after it has exited.
  std::string advertised_id_;
  bool has_failed_to_advertise_ = false;
  std::shared_ptr<shared_leases> leases_;
  ownership* keys_ = nullptr;
  std::uint64_t lease_rollbacks_ = 0;  ///< ownership_status::store_rollbacks at the last check.

  std::atomic<bool> may_serve_{false};
  std::atomic<std::int64_t> clock_offset_{0};  ///< The store's clock minus ours, in milliseconds.
  std::atomic<std::uint64_t> reloads_{0};

  base::mutex mutex_;
  std::condition_variable stop_wakeup_;
  store_health health_ LIFERING_GUARDED_BY(mutex_);
  rollback_watch rollbacks_ LIFERING_GUARDED_BY(mutex_);
  std::string removal_error_ LIFERING_GUARDED_BY(mutex_);
  bool is_stopped_ LIFERING_GUARDED_BY(mutex_) = false;
  listener listener_;
  std::jthread thread_;
};

}  // namespace lifering::tenants_detail
