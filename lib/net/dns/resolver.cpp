#include "net/dns/resolver.hpp"

#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <iterator>
#include <lifering/error.hpp>
#include <map>
#include <tuple>
#include <utility>

#include "base/signals_blocked.hpp"
#include "net/dns/name_lookup.hpp"
#include "net/dns/seed.hpp"

namespace lifering::net {

resolver::resolver(io::executor executor, address_families families,
                   const std::optional<endpoint>& server, handler resolved)
    : executor_(std::move(executor)),
      families_(families),
      server_(server),
      resolved_(std::make_shared<handler>(std::move(resolved))) {}

resolver::~resolver() {
  close();
  if (thread_.joinable()) thread_.join();
}

void resolver::close() {
  const std::lock_guard lock(mutex_);
  resolved_.reset();
  waiting_ = 0;
  if (wakeup_) ::eventfd_write(wakeup_->get(), 1);
}

void resolver::resolve(const std::string& seed_text, base::duration timeout) try {
  ++waiting_;
  const auto parsed = seed::parse(seed_text);
  if (!parsed) return answer(seed_text, {}, errc::invalid_seed);
  if (parsed->address) return answer(seed_text, {*parsed->address}, {});
  if (!thread_.joinable()) {
    wakeup_.emplace(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC));
    const base::signals_blocked blocked;
    thread_ = std::thread([this] { run_lookups(); });
  }
  const std::lock_guard lock(mutex_);
  requests_.push_back({seed_text, timeout});
  ::eventfd_write(wakeup_->get(), 1);
} catch (const std::system_error& error) {  // The process is out of descriptors or threads.
  answer(seed_text, {}, error.code());
}

void resolver::run_lookups() {
  pthread_setname_np(pthread_self(), "lifering-dns");
  std::multimap<std::string, name_lookup> running;  // By the text of the seed.
  for (;;) {
    std::vector<pollfd> sockets{{wakeup_->get(), POLLIN, 0}};
    for (const auto& [seed_text, lookup] : running)
      sockets.insert(sockets.end(), lookup.sockets().begin(), lookup.sockets().end());
    ::poll(sockets.data(), sockets.size(), running.empty() ? -1 : name_lookup::poll_milliseconds);
    eventfd_t ignored = 0;
    ::eventfd_read(wakeup_->get(), &ignored);

    std::unique_lock lock(mutex_);
    if (!resolved_) return;
    const auto taken = std::exchange(requests_, {});
    lock.unlock();
    for (const auto& [seed_text, timeout] : taken) {
      running.emplace(std::piecewise_construct, std::tie(seed_text),
                      std::tuple(*seed::parse(seed_text), server_, timeout));
    }
    for (auto each = running.begin(); each != running.end();) {
      auto& [seed_text, lookup] = *each;
      const bool is_over = lookup.advance();
      if (is_over) answer(seed_text, lookup.addresses(), lookup.error());
      each = is_over ? running.erase(each) : std::next(each);
    }
  }
}

/// Posts the usable ones of the addresses to the handler. `error` counts only if nothing was found.
/// Called on either thread.
void resolver::answer(const std::string& seed_text, const std::vector<endpoint>& found,
                      std::error_code error) {
  std::vector<endpoint> usable;
  for (const endpoint& each : found) {
    const bool is_reachable =
        families_ != (each.is_v4() ? address_families::v6 : address_families::v4);
    if (is_reachable && std::ranges::count(usable, each) == 0 && usable.size() < addresses_max)
      usable.push_back(each);
  }
  if (!found.empty()) error = make_error_code(std::errc::address_family_not_supported);
  if (!usable.empty()) error.clear();

  const std::lock_guard lock(mutex_);
  if (!resolved_) return;  // After close(), the executor's context may be destroyed at any time.
  io::post(executor_, [this, weak = std::weak_ptr(resolved_), seed_text, usable, error] {
    if (const auto resolved = weak.lock()) {
      --waiting_;
      (*resolved)(seed_text, usable, error);
    }
  });
}

}  // namespace lifering::net
