#include "tenants/store_watch.hpp"

#include <lifering/cluster/messenger.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>

#include "base/system/clock_and_seed.hpp"
#include "base/threads/thread.hpp"

namespace lifering::tenants_detail {
namespace {

constexpr std::size_t max_peers_queried = 3;
constexpr std::chrono::milliseconds query_timeout{500};
constexpr const char* works_text = "works";

std::int64_t milliseconds_of(base::time_point time) {
  return time.time_since_epoch() / std::chrono::milliseconds(1);
}

}  // namespace

store_watch::store_watch(cluster& members, std::shared_ptr<state_store> states,
                         const tenants_options& options, notice_handler on_notice)
    : cluster_(members),
      states_(std::move(states)),
      options_(options),
      on_notice_(std::move(on_notice)),
      topic_("lifering.states." + options.name),
      id_service_("lifering.store." + options.name),
      health_(monitor(members).settings().cluster) {}

void store_watch::start(std::shared_ptr<shared_leases> leases, ownership& keys) {
  leases_ = std::move(leases);
  keys_ = &keys;
  listener_ = messenger(cluster_).on_query(topic_, [this](const incoming_query& query) {
    base::unique_lock lock(mutex_);
    const bool works = health_.works(base::boot_time());
    lock.unlock();
    query.respond(works ? works_text : "").or_throw();
  });
  thread_ =
      base::start_thread("lifering-watch", base::signal_mask::of_this_thread(), [this] { run(); });
}

void store_watch::stop() {
  base::unique_lock lock(mutex_);
  is_stopped_ = true;
  stop_wakeup_.notify_one();
  lock.unlock();
  thread_ = {};
  listener_.remove();
  advertise("");
}

void store_watch::run() {
  for (;;) {
    const base::time_point began = base::boot_time();
    const result<> checked = base::run_catching([this] { check(); });
    base::unique_lock lock(mutex_);
    health_.checked(began, checked.message());
    if (!checked) rollbacks_.failed();
    may_serve_ = health_.may_serve();
    const bool abstains = health_.abstains(), must_query = health_.must_query_peers(began);
    const std::string group_id = health_.group_id();
    lock.unlock();
    advertise(group_id);
    keys_->abstain(abstains);

    const bool does_peer_work = must_query && has_working_peer();
    bool has_more = false;
    const result<> removed = base::run_catching([&] {
      if (checked && may_serve_)
        has_more = states_->remove_expired(options_.store_timeout).or_throw();
    });
    lock.lock();
    removal_error_ = removed.message();
    if (does_peer_work) health_.note_working_peer();
    const base::duration pause = health_.pause(has_more, base::boot_time() - began);
    if (stop_wakeup_.wait_for(lock, pause,
                              [this]() LIFERING_REQUIRES(mutex_) { return is_stopped_; }))
      return;
  }
}

void store_watch::check() {
  const state_group if_new{monitor(cluster_).settings().cluster,
                           static_cast<std::int64_t>(base::random_seed() >> 1 | 1)};
  const state_group found =
      states_->open_group(options_.name, if_new, options_.store_timeout).or_throw();
  set_time(found.time);

  const std::uint64_t lease_rollbacks = keys_->status().store_rollbacks;
  base::unique_lock lock(mutex_);
  if (std::exchange(lease_rollbacks_, lease_rollbacks) != lease_rollbacks)
    health_.note_lease_store_rollback();
  std::optional<result<std::string>> group_id;
  if (health_.must_compare(found)) {
    lock.unlock();
    const bool may_bootstrap = extension(cluster_).may_bootstrap();  // Must precede members().
    const std::set<std::string> from_peers = ids_from_peers();
    lock.lock();
    const std::string if_none = health_.id_to_register(found, from_peers, may_bootstrap);
    lock.unlock();
    group_id = leases_->state_store_id(
        if_none, std::max(options_.store_timeout, std::chrono::milliseconds(1000)));
    lock.lock();
  }
  if (health_.opened(found, group_id)) reload_all();
  if (!health_.may_serve()) return;

  // Without a record to watch, any load shows whether loads work.
  const record_version expected = rollbacks_.next_probe().value_or(record_version{"-"});
  const std::uint64_t reloads = reloads_;
  lock.unlock();
  const state_query query{expected.key, expected.version};
  const auto loaded = states_->load(options_.name, {&query, 1}, options_.store_timeout).or_throw();
  lock.lock();
  if (reloads != reloads_) return;
  const rollback_watch::finding finding = rollbacks_.probed(expected, loaded.at(0));
  if (finding == rollback_watch::finding::unknown) reload_all();
  lock.unlock();
  if (finding == rollback_watch::finding::loss)
    on_notice_({holder::notice::kind::rollback, "", reloads}, expected);
}

void store_watch::advertise(const std::string& id) {
  if (advertised_id_ == id) return;
  const result<> updated = base::run_catching([&] {
    cluster_.update({.services = {{id_service_, id}}});
  });
  if (updated) advertised_id_ = id;
  // The next check tries again, but only the first failure is logged.
  const bool has_failed_before = std::exchange(has_failed_to_advertise_, !updated);
  if (updated || has_failed_before || updated.error() == errc::stopped || id.empty()) return;
  extension(cluster_).log(log_level::warning,
                          options_.name +
                              ": failed to advertise the state store's id: " + updated.message() +
                              ". Peers use the advertised id to verify their state store if the "
                              "lease store loses its data.");
}

std::set<std::string> store_watch::ids_from_peers() const {
  std::set<std::string> ids;
  for (const member& each : cluster_.members()) {
    if (const auto id = each.services.find(id_service_); id != each.services.end())
      ids.insert(id->second);
  }
  return ids;
}

bool store_watch::has_working_peer() {
  std::vector<std::string> peers;
  for (const member& each : cluster_.members()) {
    if (each.name != cluster_.name() && each.services.contains(options_.name))
      peers.push_back(each.name);
  }
  if (peers.empty()) return false;
  const auto first = static_cast<std::ptrdiff_t>(base::random_seed() % peers.size());
  std::rotate(peers.begin(), peers.begin() + first, peers.end());
  peers.resize(std::min(peers.size(), max_peers_queried));
  bool works = false;
  // A query that can't be sent is treated like one that is lost.
  static_cast<void>(base::run_catching([&] {
    const auto replies = messenger(cluster_).query({topic_, "", peers}, query_timeout);
    if (!replies) return;
    for (const auto& [name, text] : replies->responses)
      works = works || text == works_text;
  }));
  return works;
}

void store_watch::reload_all() {
  ++reloads_;
  rollbacks_.reset();
}

bool store_watch::take_notice(const holder::notice& found, const record_version& known) {
  using enum holder::notice::kind;
  const base::unique_lock lock(mutex_);
  if (found.type == loaded) rollbacks_.loaded(known);
  if (found.type == saved) rollbacks_.saved(known);
  if (found.type == store_error) rollbacks_.failed();
  // A loss makes every tenant load again, and others may then notice the same loss. Their notices
  // carry the old count.
  if (found.type != rollback || found.reloads != reloads_) return false;
  reload_all();
  return true;
}

std::string store_watch::error_message() {
  const base::unique_lock lock(mutex_);
  return health_.error_message();
}

std::string store_watch::removal_error() {
  const base::unique_lock lock(mutex_);
  return removal_error_;
}

store_time store_watch::time_at(base::time_point now) const {
  const std::int64_t offset = clock_offset_;
  return store_time(std::chrono::milliseconds(offset == 0 ? 0 : milliseconds_of(now) + offset));
}

void store_watch::set_time(store_time time) {
  clock_offset_ = (time.time_since_epoch().count() - milliseconds_of(base::boot_time())) | 1;
}

}  // namespace lifering::tenants_detail
