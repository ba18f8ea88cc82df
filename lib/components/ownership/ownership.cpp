// The public classes of <lifering/ownership.hpp>. They check arguments, and call the I/O driver.
#include <lifering/detail/throw_if.hpp>
#include <lifering/ownership.hpp>

#include "base/option_checks.hpp"
#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "ownership/driver.hpp"

namespace lifering {
namespace ownership_detail {
namespace {

constexpr std::size_t max_key = 65535;  ///< The greatest length of a key, in bytes.

bool is_valid_key(std::string_view key) {
  return !key.empty() && key.size() <= max_key;
}

result<> bad_key_error(std::string_view key) {
  if (key.empty()) return failure(errc::empty_key, "the key must not be empty");
  return failure(errc::message_too_large, "the key " + base::quoted(key) +
                                              " is too long; the maximum is " +
                                              std::to_string(max_key) + " bytes");
}

/// Overwrites `entered`, which must have a value, and returns true if the request needs no waiting.
/// The entry is filled in place, so that a local request doesn't have to move a result.
bool try_enter(ownership_driver& driver, std::string_view key, result<entry>& entered) {
  if (is_valid_key(key)) return driver.try_enter(key, *entered);
  entered = failure(bad_key_error(key));
  return true;
}

pending_call enter_and_call(ownership_driver& driver, std::string_view key, milliseconds timeout,
                            callback<result<entry>>& done) {
  const auto& thread = callbacks_of(driver.members());
  if (result<entry> entered = entry(); try_enter(driver, key, entered))
    return base::complete_inline(thread, done, std::move(entered));
  return base::complete_async(thread, done,
                              [&](auto to) { driver.enter(key, timeout, std::move(to)); });
}

}  // namespace
}  // namespace ownership_detail

const std::string& tenure::key() const noexcept {
  return held_->key;
}

bool tenure::valid() const noexcept {
  return held_->is_valid(base::boot_time()) && (!is_of_guard_ || held_->are_guards_valid);
}

std::uint64_t tenure::fencing_token() const noexcept {
  return held_->fencing_token;
}

std::stop_token tenure::stop_token() const noexcept {
  return held_->stop().get_token();
}

std::any& tenure::state() const noexcept {
  return held_->state;
}

guard::~guard() {
  if (tenure_.held_) tenure_.held_->end_guard(tenure_.is_of_late_guard_);
}

std::optional<problem> ownership_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.range("the length of the name", name.size(), 1, 64);
  check.range("lease", lease, 100ms, ownership_detail::max_lease);
  check.range("release_timeout", release_timeout, 1ms, 1h);
  check.range("handler_timeout", handler_timeout, 1ms, 1h);
  check.zero_or_range("idle_timeout", idle_timeout, 10ms, std::chrono::years{1});
  check.range("max_threads", max_threads, 1, 10'000);
  return check.result();
}

std::string to_string(const ownership_options& settings) {
  return base::quoted(settings.name) + " with a lease of " + base::to_text(settings.lease);
}

std::string to_string(const ownership_status& state) {
  return std::string{state.serving ? "serving" : "not serving"} +
         " (members: " + std::to_string(state.members) +
         ", active keys: " + std::to_string(state.active_keys) +
         ", shards moving: " + std::to_string(state.shards_moving) + ')' +
         (state.waiting_for.empty() ? "" : ", waiting for " + base::name_list(state.waiting_for)) +
         (state.error_message.empty() ? "" : "; " + state.error_message);
}

ownership::ownership(cluster& members, std::shared_ptr<lease_store> store,
                     ownership_handlers handlers, ownership_options settings) {
  throw_if(settings.validate());
  if (!store) {
    throw_if(problem{errc::invalid_option,
                     "the lease store is null; pass postgres_lease_store(), "
                     "kubernetes_lease_store(), etcd_lease_store(), file_lease_store() or a custom "
                     "lease_store"});
  }
  using ownership_detail::access;
  if (access::function_of(handlers.start) && !access::function_of(handlers.stop)) {
    throw_if(problem{errc::invalid_option,
                     "the `start` handler requires a `stop` handler; without one, a job would keep "
                     "running after its key moves to another member"});
  }
  driver_ = std::make_shared<ownership_detail::ownership_driver>(
      detail::open_port(members), std::move(store), std::move(handlers), settings);
  driver_->start();
}

ownership::~ownership() {
  // In a forked child our threads don't exist and can't be joined, so the driver is leaked.
  if (driver_->is_in_forked_child()) {
    base::leak_on_purpose(std::move(driver_));
    return;
  }
  driver_->stop();
  callbacks_of(driver_->members())->flush();
}

result<entry> ownership::enter(std::string_view key, std::chrono::milliseconds timeout) {
  result<entry> entered = entry();
  if (!ownership_detail::try_enter(*driver_, key, entered)) {
    entered = base::wait_for_result<result<entry>>(
        [&](auto done) { driver_->enter(key, timeout, std::move(done)); });
  }
  return entered;
}

pending_call ownership::enter(std::string_view key, callback<result<entry>> done) {
  return ownership_detail::enter_and_call(*driver_, key, default_wait, done);
}

pending_call ownership::enter(std::string_view key, std::chrono::milliseconds timeout,
                              callback<result<entry>> done) {
  return ownership_detail::enter_and_call(*driver_, key, timeout, done);
}

result<> ownership::keep_active(std::string_view key) {
  if (!ownership_detail::is_valid_key(key)) return ownership_detail::bad_key_error(key);
  driver_->set_kept_active(key, true);
  return {};
}

result<> ownership::deactivate(std::string_view key) {
  if (!ownership_detail::is_valid_key(key)) return ownership_detail::bad_key_error(key);
  driver_->set_kept_active(key, false);
  return {};
}

result<> ownership::wait_balanced(std::chrono::milliseconds timeout) {
  return base::wait_for_result<result<>>(
      [&](auto done) { driver_->wait_balanced(timeout, std::move(done)); });
}

pending_call ownership::wait_balanced(std::chrono::milliseconds timeout, callback<result<>> done) {
  return base::complete_async(callbacks_of(driver_->members()), done,
                              [&](auto to) { driver_->wait_balanced(timeout, std::move(to)); });
}

ownership_status ownership::status() const {
  return driver_->status();
}

}  // namespace lifering
