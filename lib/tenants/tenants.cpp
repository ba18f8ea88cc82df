// The public classes of <lifering/tenants.hpp>. They check arguments, and call the I/O driver.
#include <algorithm>
#include <lifering/tenants.hpp>

#include "base/option_checks.hpp"
#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/wait.hpp"
#include "tenants/driver.hpp"

namespace lifering {
namespace tenants_detail {
namespace {

/// The arguments of a blocking call or of a call with a callback.
struct arguments {
  tenants_driver& driver;
  operation type;
  std::string_view key;
  std::string_view body;
  const request_options& options;

  /// The response, if it needs no waiting.
  std::optional<result<std::string>> try_inline() const {
    const auto too_large = [](const char* what, std::size_t size, std::size_t limit) {
      return failure(errc::message_too_large, what + (" is too large: " + std::to_string(size)) +
                                                  " bytes; the limit is " + std::to_string(limit));
    };
    if (tenants_driver::is_in_tenant_function()) {
      return failure(errc::would_deadlock,
                     "cannot send a request to tenant " + base::quoted(key) +
                         " from inside a tenant's method, because nested requests can "
                         "deadlock; send the request from outside the method");
    }
    if (key.empty()) return failure(errc::empty_key, "a tenant's key must not be empty");
    if (key.size() > max_key) return too_large("the tenant's key", key.size(), max_key);
    if (body.size() > driver.options().max_request_size)
      return too_large("the request", body.size(), driver.options().max_request_size);
    if (options.idempotency_key.size() > max_idempotency_key)
      return too_large("the idempotency key", options.idempotency_key.size(), max_idempotency_key);
    if (type != operation::read || options.timeout <= milliseconds::zero()) return std::nullopt;
    return driver.read_inline(key, body);
  }

  template <class Result>
  async_detail::request<Result> begin() const {
    return [this](const auto& done) {
      done->on_cancel(driver.begin(
          {type, std::string(key), std::string(body), options.idempotency_key}, options.timeout,
          [done](result<std::string> got) { done->complete(std::move(got)); }));
    };
  }

  result<std::string> wait() const {
    if (auto ready = try_inline()) return *std::move(ready);
    return base::wait_for_result(begin<result<std::string>>());
  }

  template <class Result>
  pending_call call(callback<Result>& done) const {
    if (auto ready = try_inline())
      return base::complete_inline(driver.callbacks(), done, *std::move(ready));
    return base::complete_async(driver.callbacks(), done, begin<Result>());
  }
};

}  // namespace
}  // namespace tenants_detail

using tenants_detail::operation;

std::optional<problem> tenants_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.require(bind.empty() || endpoint::parse(bind), errc::invalid_address, [&] {
    return "bind is " + base::quoted(bind) + "; expected IP:PORT or [IPV6]:PORT";
  });
  const auto at = endpoint::parse(advertise);
  check.require(advertise.empty() || (at && !at->is_unspecified() && at->port != 0),
                errc::invalid_address, [&] {
                  return "advertise is " + base::quoted(advertise) +
                         "; expected an IP:PORT that other members can reach";
                });
  check.merge(ownership_options{.name = name, .lease = lease}.validate());
  check.zero_or_range("idle_timeout", idle_timeout, 2s, std::chrono::years{1});
  check.range("idempotency_time", idempotency_time, 1s, 30 * 24h);
  check.range("max_request_size", max_request_size, 1 << 10, 256 << 20);
  check.range("max_state_size", max_state_size, 1 << 10, 256 << 20);
  check.range("max_queue_size", max_queue_size, 1 << 10, 256 << 20);
  check.range("max_memory", max_memory, 1 << 10, SIZE_MAX);
  check.range("max_threads", max_threads, 1, 10'000);
  check.require(std::ranges::count(error_categories, nullptr) == 0 &&
                    std::ranges::count(error_categories, &error_category()) == 0,
                errc::invalid_option, [] {
                  return "error_categories contains null or lifering's own category; expected the "
                         "categories of your tenants' error codes";
                });
  check.range("store_threads", store_threads, 1, 256);
  check.range("store_timeout", store_timeout, 10ms, 1min);
  return check.result();
}

tenants::tenants(cluster& members, std::shared_ptr<lease_store> leases,
                 std::shared_ptr<state_store> states, tenant_factory make,
                 tenants_options options) {
  throw_if(options.validate());
  if (!leases)
    throw_if(problem{errc::invalid_option,
                     "the lease store is null; pass postgres_lease_store(), "
                     "file_lease_store() or a custom lease_store"});
  if (!states || !make) {
    throw_if(problem{errc::invalid_option,
                     states ? "the tenant_factory is empty; pass make_tenant<your_class>"
                            : "the state store is null; pass postgres_state_store(), "
                              "sqlite_state_store() or a custom state_store"});
  }
  driver_ = std::make_shared<tenants_detail::tenants_driver>(members, std::move(states),
                                                             std::move(make), std::move(options));
  driver_->start(std::move(leases));
}

tenants::~tenants() {
  // In a forked child our threads don't exist and can't be joined, so the driver is leaked.
  if (!driver_->is_in_forked_child()) driver_->stop();
}

result<std::string> tenants::change(std::string_view key, std::string_view request,
                                    const request_options& options) {
  return tenants_detail::arguments{*driver_, operation::change, key, request, options}.wait();
}

pending_call tenants::change(std::string_view key, std::string_view request,
                             callback<result<std::string>> done) {
  return tenants_detail::arguments{*driver_, operation::change, key, request, {}}.call(done);
}

pending_call tenants::change(std::string_view key, std::string_view request,
                             const request_options& options, callback<result<std::string>> done) {
  return tenants_detail::arguments{*driver_, operation::change, key, request, options}.call(done);
}

result<std::string> tenants::read(std::string_view key, std::string_view request,
                                  const request_options& options) {
  return tenants_detail::arguments{*driver_, operation::read, key, request, options}.wait();
}

pending_call tenants::read(std::string_view key, std::string_view request,
                           callback<result<std::string>> done) {
  return tenants_detail::arguments{*driver_, operation::read, key, request, {}}.call(done);
}

pending_call tenants::read(std::string_view key, std::string_view request,
                           const request_options& options, callback<result<std::string>> done) {
  return tenants_detail::arguments{*driver_, operation::read, key, request, options}.call(done);
}

result<> tenants::erase(std::string_view key, const request_options& options) {
  return tenants_detail::arguments{*driver_, operation::erase, key, "", options}.wait();
}

pending_call tenants::erase(std::string_view key, callback<result<>> done) {
  return tenants_detail::arguments{*driver_, operation::erase, key, "", {}}.call(done);
}

pending_call tenants::erase(std::string_view key, const request_options& options,
                            callback<result<>> done) {
  return tenants_detail::arguments{*driver_, operation::erase, key, "", options}.call(done);
}

tenants_status tenants::status() const {
  return driver_->status();
}

}  // namespace lifering
