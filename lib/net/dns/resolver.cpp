#include "net/dns/resolver.hpp"

#include <pthread.h>
#include <signal.h>

#include <algorithm>
#include <asio/error.hpp>
#include <lifering/error.hpp>
#include <list>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "net/dns/name_service.hpp"

namespace lifering::net {

/// One lookup for a thread: a seed's SRV records, or the addresses of one of its hosts.
struct resolver::lookup_job {
  std::uint64_t id = 0;
  std::string name;
  bool is_service = false;
  std::size_t part = 0;
};

struct resolver::request {
  /// One host of the seed: its port, and the addresses found.
  struct part {
    std::uint16_t port = 0;
    std::vector<endpoint> found;
  };
  std::string seed_text;
  io::timer deadline;
  std::vector<part> parts{};  ///< One for a host name, or one for each SRV target.
  std::size_t waiting = 0;    ///< Parts that are still being looked up.
  bool has_some = false;
  std::error_code error{};
};

/// Shared with the lookup threads. The mutex guards everything but `look_up`. `owner` and
/// `executor` are cleared by close(), after which nothing is posted.
struct resolver::lookup_state {
  std::mutex mutex;
  resolver* owner = nullptr;
  std::optional<io::executor> executor;
  std::list<lookup_job> waiting;
  std::size_t threads = 0;
  lookups look_up;
};

namespace {

/// Blocks all signals in its scope, so that a thread started there never handles the application's.
class signals_blocked {
 public:
  signals_blocked() {
    sigset_t all;
    sigfillset(&all);
    ::pthread_sigmask(SIG_BLOCK, &all, &before_);
  }
  ~signals_blocked() { ::pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  signals_blocked(const signals_blocked&) = delete;
  signals_blocked& operator=(const signals_blocked&) = delete;

 private:
  sigset_t before_{};
};

std::error_code wrong_family() {
  return std::make_error_code(std::errc::address_family_not_supported);
}

}  // namespace

resolver::resolver(io::executor executor, address_families families, operations& pending,
                   handler resolved, lookups look_up)
    : executor_(std::move(executor)),
      families_(families),
      pending_(pending),
      resolved_(std::move(resolved)),
      shared_(std::make_shared<lookup_state>()) {
  shared_->owner = this;
  shared_->executor = executor_;
  shared_->look_up = std::move(look_up);
}

resolver::resolver(io::executor executor, address_families families, operations& pending,
                   handler resolved, const name_service& names)
    : resolver(std::move(executor), families, pending, std::move(resolved),
               {[names](const std::string& host, std::vector<endpoint>& out) {
                  return names.look_up(host, out);
                },
                [names](const std::string& name, std::vector<service_host>& out) {
                  return names.look_up_service(name, out);
                }}) {}

resolver::~resolver() {
  close();
}

void resolver::close() {
  requests_.clear();
  const std::lock_guard lock(shared_->mutex);
  shared_->owner = nullptr;
  shared_->executor.reset();
  shared_->waiting.clear();
}

void resolver::resolve(const std::string& seed_text, base::duration deadline) {
  const auto parsed = seed::parse(seed_text);
  if (!parsed) return answer_later(seed_text, {}, errc::invalid_seed);
  if (parsed->address) {
    if (is_reachable(*parsed->address)) return answer_later(seed_text, {*parsed->address}, {});
    return answer_later(seed_text, {}, wrong_family());
  }
  const auto id = ++next_id_;
  const auto [added, is_new] =
      requests_.emplace(id, request{seed_text, io::timer(executor_, deadline)});
  pending_.wait(added->second.deadline, [this, id] { timed_out(id); });
  if (!parsed->is_service) {
    added->second.parts.push_back({parsed->port, {}});
    added->second.waiting = 1;
  }
  ask_thread({id, parsed->host, parsed->is_service, 0});
}

void resolver::answer_later(const std::string& seed_text, std::vector<endpoint> addresses,
                            std::error_code error) {
  pending_.post([this, seed_text, addresses = std::move(addresses), error]() mutable {
    const bool is_open = shared_->owner != nullptr;  // Changes on this executor alone.
    if (is_open) resolved_(seed_text, std::move(addresses), error);
  });
}

void resolver::ask_thread(lookup_job asked) {
  std::unique_lock lock(shared_->mutex);
  shared_->waiting.push_back(std::move(asked));
  if (shared_->threads == threads_max) return;
  ++shared_->threads;
  lock.unlock();
  try {
    const signals_blocked blocked;
    std::thread([shared = shared_] { work(shared); }).detach();
  } catch (const std::system_error&) {
    // No thread could be started. A running one takes the job, or else the seed times out.
    lock.lock();
    --shared_->threads;
  }
}

void resolver::work(const std::shared_ptr<lookup_state>& shared) {
  std::unique_lock lock(shared->mutex);
  while (!shared->waiting.empty()) {
    const lookup_job asked = std::move(shared->waiting.front());
    shared->waiting.pop_front();
    lock.unlock();
    std::vector<endpoint> found;
    std::vector<service_host> hosts;
    const auto error = asked.is_service ? shared->look_up.service(asked.name, hosts)
                                        : shared->look_up.host(asked.name, found);
    lock.lock();
    if (shared->owner == nullptr) continue;
    io::post(*shared->executor,
             [shared, asked, found = std::move(found), hosts = std::move(hosts), error]() mutable {
               // close() runs on this executor too, so `owner` can't change meanwhile.
               if (shared->owner == nullptr) return;
               if (asked.is_service) {
                 shared->owner->found_service(asked.id, hosts, error);
               } else {
                 shared->owner->found_host(asked.id, asked.part, std::move(found), error);
               }
             });
  }
  --shared->threads;
}

void resolver::found_service(std::uint64_t id, const std::vector<service_host>& hosts,
                             std::error_code error) {
  const auto known = requests_.find(id);
  if (known == requests_.end()) return;
  if (error) return answer(id, error);
  auto& asked = known->second;
  asked.waiting = hosts.size();
  for (const auto& each : hosts) {
    asked.parts.push_back({each.port, {}});
    ask_thread({id, each.host, false, asked.parts.size() - 1});
  }
}

void resolver::found_host(std::uint64_t id, std::size_t part, std::vector<endpoint> found,
                          std::error_code error) {
  const auto known = requests_.find(id);
  if (known == requests_.end()) return;
  auto& asked = known->second;
  if (error) asked.error = error;
  const bool has_some = asked.has_some;
  asked.has_some = has_some || !found.empty();
  asked.parts[part].found = std::move(found);
  if (--asked.waiting == 0) return answer(id, asked.error);
  if (has_some || !asked.has_some) return;
  // Don't let one slow lookup delay the addresses that we have; the next join tries it again.
  const auto soon = std::chrono::steady_clock::now() + patience_for_more;
  if (asked.deadline.expiry() <= soon) return;
  asked.deadline.expires_at(soon);
  pending_.wait(asked.deadline, [this, id] { timed_out(id); });
}

void resolver::answer(std::uint64_t id, std::error_code error) {
  auto node = requests_.extract(id);
  if (node.empty()) return;
  request& asked = node.mapped();
  std::vector<endpoint> addresses;
  for (const auto& part : asked.parts) {
    for (endpoint each : part.found) {
      each.port = part.port;
      const bool is_new = std::find(addresses.begin(), addresses.end(), each) == addresses.end();
      if (is_new && is_reachable(each) && addresses.size() < addresses_max) {
        addresses.push_back(each);
      }
    }
  }
  if (!addresses.empty()) error = {};
  if (addresses.empty() && !error) error = wrong_family();
  resolved_(asked.seed_text, std::move(addresses), error);
}

void resolver::timed_out(std::uint64_t id) {
  if (!requests_.contains(id)) return;
  {
    const std::lock_guard lock(shared_->mutex);
    std::erase_if(shared_->waiting, [id](const auto& each) { return each.id == id; });
  }
  answer(id, errc::timed_out);
}

bool resolver::is_reachable(const endpoint& address) const noexcept {
  return families_ == address_families::both ||
         address.is_v4() == (families_ == address_families::v4);
}

}  // namespace lifering::net
