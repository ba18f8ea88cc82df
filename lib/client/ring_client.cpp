// The thread that follows a member's table, and the lookups in that table.
#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <cinttypes>
#include <condition_variable>
#include <cstdio>
#include <lifering/ring/hash.hpp>
#include <lifering/ring_client.hpp>
#include <map>
#include <thread>

#include "base/option_checks.hpp"
#include "base/percent_encoding.hpp"
#include "base/system/descriptor.hpp"
#include "base/system/fork.hpp"
#include "base/system/socket_address.hpp"
#include "base/text.hpp"
#include "base/threads/calls.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"
#include "client/http.hpp"
#include "client/table.hpp"
#include "net/dns/name_lookup.hpp"
#include "ring/publication/publication.hpp"

namespace lifering {
namespace client_detail {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

/// The least time between two requests, so that a faulty server can't make the client spin.
constexpr milliseconds request_interval = 20ms;
/// The least time between two rounds through all members.
constexpr milliseconds round_interval = 500ms;
/// After so many answers from a minority, we believe that no larger side can be reached.
constexpr std::size_t minority_answers = 16;

bool is_control_address(const std::string& address) {
  if (base::is_socket_path(address)) return address.size() <= base::socket_address::path_max;
  // A seed may leave its port out, but a control address has no default port.
  const auto seed = net::seed::parse(address);
  return seed && (seed->is_service || address.ends_with(':' + std::to_string(seed->port)));
}

std::uint32_t segment_of(const table& in, std::string_view key) noexcept {
  return mix32(crc32(key)) >> (32 - in.bits);
}

/// Of two sides, the one with more members is the larger, or else the one with the first name.
bool is_smaller(const table& side, const table& other) {
  if (side.members.size() != other.members.size())
    return side.members.size() < other.members.size();
  return !side.members.empty() && side.members[0].name > other.members[0].name;
}

}  // namespace

class follower {
 public:
  explicit follower(ring_client_options given) : options(std::move(given)) {}
  ~follower() {
    ::eventfd_write(stop_.get(), 1);
    if (thread_.joinable()) thread_.join();
  }

  /// `announce` is called after each new table.
  void start(std::function<void()> announce) {
    announce_ = std::move(announce);
    thread_ = base::start_thread("lifering-client", [this] { run(); });
  }

  using waiting_call = std::shared_ptr<async_detail::completion<result<>>>;
  /// Completes the call when we have a table, or at its timeout.
  void when_confirmed(milliseconds timeout, waiting_call call);
  /// Fails the calls that wait, now and later.
  void end_waiting();
  /// What a wait returns that ends now.
  result<> outcome_of_wait() const LIFERING_REQUIRES(mutex);

  static constexpr auto never = steady_clock::time_point::min();
  static constexpr milliseconds wait_max = std::chrono::years(1);  ///< More could overflow.

  ring_detail::publication<table> published{std::make_shared<table>()};
  const ring_client_options options;
  const base::fork_detector process{};
  std::atomic<steady_clock::time_point> confirmed_at{never};
  base::mutex mutex;  ///< Is also held when `confirmed_at` changes.
  std::condition_variable confirmed;
  result<> last_error LIFERING_GUARDED_BY(mutex);
  /// A client has no log, so an exception of a callback ends the process, as one of `on_change`.
  const base::callback_thread_ptr callbacks = std::make_shared<base::callback_thread>(
      [](const std::exception_ptr& thrown) { std::rethrow_exception(thrown); });

 private:
  struct answer {
    std::shared_ptr<const table> current{};  ///< The member's table, or null after an error.
    bool has_status = false;                 ///< Whether the server has answered at all.
    steady_clock::time_point time = steady_clock::now();
  };

  /// What one pass through all members has found.
  struct round {
    bool has_followed = false;  ///< Whether any has answered for the majority.
    answer best_minority{};     ///< Since the last such answer.
  };

  void run();
  void time_waiting_calls();
  bool waits_are_over() const LIFERING_REQUIRES(mutex) {
    return confirmed_at.load() != never || is_ending_;
  }
  void follow(const http_server& server, std::size_t servers, round& so_far);
  std::vector<http_server> resolve(const std::string& address);
  answer ask(const http_server& server, milliseconds wait);
  void accept(const answer& given);
  /// Records the error for last_error(), and returns an answer without a table.
  answer fail(const std::string& address, const result<>& error) {
    const base::unique_lock lock(mutex);
    last_error = {error.error, "no table from " + address + ": " + error.message};
    return {};
  }

  /// Sleeps until that time. Returns false, and at once, if the client is being destroyed.
  bool sleep_until(steady_clock::time_point time) const {
    const auto remaining = std::chrono::ceil<milliseconds>(time - steady_clock::now());
    pollfd stop{stop_.get(), POLLIN, 0};
    return ::poll(&stop, 1, static_cast<int>(std::max(remaining, 0ms).count())) <= 0;
  }
  bool is_running() const { return sleep_until(steady_clock::now()); }

  const base::descriptor stop_{::eventfd(0, EFD_CLOEXEC)};  ///< Readable once we are to stop.
  steady_clock::time_point asked_at_ = steady_clock::now() - request_interval;
  /// The table that we have received last. It is the published one, unless it is a minority's.
  std::shared_ptr<const table> latest_ = published.latest();
  /// The id that we ask for, percent-encoded. Members of any other cluster refuse the request.
  std::string cluster_ = base::percent_encoded(options.cluster);
  std::function<void()> announce_;
  std::map<std::string, net::name_lookup> lookups_;  ///< By the text of the address.
  std::jthread thread_;

  std::multimap<steady_clock::time_point, waiting_call> waiting_ LIFERING_GUARDED_BY(mutex);
  bool is_ending_ LIFERING_GUARDED_BY(mutex) = false;
  std::jthread timing_thread_;  ///< `thread_` can't keep deadlines, since it blocks in requests.
};

void follower::when_confirmed(milliseconds timeout, waiting_call call) {
  const base::unique_lock lock(mutex);
  if (waits_are_over() || timeout <= 0ms) return call->complete(outcome_of_wait());
  if (!timing_thread_.joinable())
    timing_thread_ = base::start_thread("lifering-wait", [this] { time_waiting_calls(); });
  waiting_.emplace(steady_clock::now() + std::min(timeout, wait_max), std::move(call));
  confirmed.notify_all();
}

void follower::time_waiting_calls() {
  base::unique_lock lock(mutex);
  while (!waits_are_over() || !waiting_.empty()) {
    const auto now = steady_clock::now();
    const auto next = waiting_.empty() ? now + wait_max : waiting_.begin()->first;
    if (waits_are_over() || next <= now) {
      waiting_.extract(waiting_.begin()).mapped()->complete(outcome_of_wait());
    } else {
      confirmed.wait_until(lock, next);
    }
  }
}

void follower::end_waiting() {
  base::unique_lock lock(mutex);
  is_ending_ = true;
  confirmed.notify_all();
  lock.unlock();
  if (timing_thread_.joinable()) timing_thread_.join();
  callbacks->flush();
}

result<> follower::outcome_of_wait() const {
  if (confirmed_at.load() != never) return {};
  if (is_ending_) return {errc::stopped, "the client was destroyed"};
  if (!last_error) return last_error;
  return {errc::timed_out, "no member has sent a table before the timeout"};
}

/// A member that is alone or in a minority may be all that is left of the cluster. But it may also
/// have just restarted or be cut off, and then gives all keys to its own side. So its table is
/// accepted only at the end of a round in which no member has answered for a majority.
void follower::run() {
  steady_clock::time_point next_round;
  do {
    next_round = steady_clock::now() + round_interval;
    round found;
    for (const auto& address : options.members) {
      const auto servers = resolve(address);
      for (const auto& server : servers)
        follow(server, options.members.size() * servers.size(), found);
    }
    if (!found.has_followed && found.best_minority.current && is_running())
      accept(found.best_minority);
  } while (sleep_until(next_round));
}

/// Follows one of about `servers` for as long as it answers for the majority. Its address may lead
/// to many members, so a minority's answer is a reason to ask there again.
void follower::follow(const http_server& server, std::size_t servers, round& so_far) {
  // A proxy accepts connections for a dead member too. So only a server that has answered may hold
  // a request for a heartbeat, and any other costs just the timeout.
  bool has_answered = false;
  for (std::size_t doubts = 0; doubts * servers < minority_answers;) {
    const auto& best = so_far.best_minority.current;
    const bool is_current = latest_->tag == published.latest()->tag && !best;
    const answer got = ask(server, is_current && has_answered ? options.heartbeat : 0ms);
    has_answered = true;
    if (got.current && !got.current->minority) {
      accept(got);
      so_far = {.has_followed = true};
      doubts = 0;
      continue;
    }
    if (!got.current && !(got.has_status && doubts > 0)) return;
    if (got.current && !(best && is_smaller(*got.current, *best))) so_far.best_minority = got;
    ++doubts;
  }
}

std::vector<http_server> follower::resolve(const std::string& address) {
  if (base::is_socket_path(address)) return {address};
  const auto seed = *net::seed::parse(address);
  if (seed.address) return {*seed.address};
  auto& lookup = lookups_.try_emplace(address, seed, net::lookup_settings{}).first->second;
  lookup.begin();
  // A lookup that takes longer goes on, and the next turn takes its result.
  constexpr milliseconds stop_check_interval = 50ms;
  const auto deadline = steady_clock::now() + options.timeout;
  std::optional<net::lookup_result> found;
  while (!found && is_running() && steady_clock::now() < deadline)
    found = lookup.wait(stop_check_interval);
  if (!found) found = net::lookup_result{.error = errc::timed_out};
  if (found->error) fail(address, {errc::unreachable, found->error.message()});
  return {found->addresses.begin(), found->addresses.end()};
}

/// Waits until the member has another table than our latest, or confirms that one after `wait`.
follower::answer follower::ask(const http_server& server, milliseconds wait) {
  if (!sleep_until(asked_at_ + request_interval)) return {};
  asked_at_ = steady_clock::now();
  char tag[17];
  std::snprintf(tag, sizeof tag, "%016" PRIx64, latest_->tag);
  const auto target = "/ring/table?format=1&changes=1&after=" + std::string(tag) +
                      "&timeout_ms=" + std::to_string(wait.count()) +
                      "&ring=" + base::percent_encoded(options.ring) + "&cluster=" + cluster_;
  const auto got = http_get(
      server, {target, options.token, options.timeout, wait + options.timeout, stop_.get()});
  const auto* path = std::get_if<std::string>(&server);
  const auto address = path ? *path : std::get<endpoint>(server).to_string();
  if (!got) return fail(address, got);
  const auto& [status, body, cluster] = got.value;
  if (status == 204 && latest_->tag != 0) return {latest_, true};
  if (status != 200) {
    const auto code = status >= 500 ? errc::busy : errc::invalid_option;
    const auto reason = base::in_one_line(first_line(body, options.token));
    fail(address, {code, "status " + std::to_string(status) + ' ' + reason});
    return {.has_status = true};
  }
  auto parsed = parse_table(body, *latest_);
  if (!parsed) return fail(address, parsed);
  parsed.value.cluster = cluster;
  latest_ = std::make_shared<table>(std::move(parsed.value));
  return {latest_, true};
}

void follower::accept(const answer& given) {
  if (cluster_.empty()) cluster_ = given.current->cluster;
  const bool is_new = given.current->tag != published.latest()->tag;
  if (is_new) published.publish(given.current);
  latest_ = published.latest();
  {
    const base::unique_lock lock(mutex);
    confirmed_at = given.time;
    last_error = {};
    confirmed.notify_all();
  }
  if (is_new) announce_();
}

}  // namespace client_detail

using client_detail::follower;
using client_detail::segment_of;
using std::chrono::milliseconds;

const table_member* table_view::owner(std::string_view key) const noexcept {
  const auto number = table_->owners[segment_of(*table_, key)];
  return number == 0 || key.empty() ? nullptr : &table_->members[number - 1U];
}

const table_member* table_view::route(std::string_view key,
                                      std::uint64_t request_number) const noexcept {
  const auto found = table_->shared.find(segment_of(*table_, key));
  if (found == table_->shared.end() || key.empty()) return owner(key);
  const auto& sharers = found->second;
  return &table_->members[sharers[static_cast<std::size_t>(request_number % sharers.size())] - 1U];
}

std::span<const table_member> table_view::members() const noexcept {
  return table_->members;
}

std::uint64_t table_view::fingerprint() const noexcept {
  return table_->fingerprint;
}

std::optional<problem> ring_client_options::validate() const {
  using namespace std::chrono_literals;
  base::option_checks check;
  check.require(!members.empty(), errc::invalid_option,
                [] { return "members is empty; give the control address of a member"; });
  for (const auto& address : members) {
    check.require(client_detail::is_control_address(address), errc::invalid_address, [&] {
      // A URL may have a token before its @.
      const auto at = address.rfind('@');
      return base::quoted(at == address.npos ? address : "..." + address.substr(at)) +
             " is no control address; write HOST:PORT, srv:NAME or a socket's path";
    });
  }
  check.require(
      std::ranges::all_of(token, [](char c) { return c >= '!' && c <= '~'; }), errc::invalid_option,
      [] { return "the token may have only visible ASCII characters, and no line break"; });
  check.range("heartbeat", heartbeat, 100ms, 30s);
  check.range("timeout", timeout, 100ms, 10min);
  return check.result();
}

ring_client::ring_client(ring_client_options options)
    : follower_(std::make_unique<follower>(std::move(options))) {
  throw_if(follower_->options.validate());
  follower_->start([&of = *follower_, mask = base::signal_mask::of_this_thread()] {
    if (!of.options.on_change) return;
    const base::scoped_signal_mask of_application(mask);
    const auto pin = of.published.acquire();
    of.options.on_change({pin.state, pin.hazard});
  });
}

ring_client::~ring_client() {
  follower_->process.is_forked_child() ? base::leak_on_purpose(std::move(follower_))
                                       : follower_->end_waiting();
}

table_view ring_client::ring() const noexcept {
  const auto pin = follower_->published.acquire();
  return {pin.state, pin.hazard};
}

result<> ring_client::wait_for_table(milliseconds timeout) const {
  base::unique_lock lock(follower_->mutex);
  follower_->confirmed.wait_for(lock, std::min(timeout, follower::wait_max),
                                [this] { return age() != milliseconds::max(); });
  return follower_->outcome_of_wait();
}

pending_call ring_client::wait_for_table(milliseconds timeout, callback<result<>> done) const {
  return base::answer_later(follower_->callbacks, done, [&](auto call) {
    follower_->when_confirmed(timeout, std::move(call));
  });
}

milliseconds ring_client::age() const noexcept {
  const auto confirmed = follower_->confirmed_at.load();
  if (confirmed == follower::never) return milliseconds::max();
  return std::chrono::floor<milliseconds>(std::chrono::steady_clock::now() - confirmed);
}

result<> ring_client::last_error() const {
  const base::unique_lock lock(follower_->mutex);
  return follower_->last_error;
}

}  // namespace lifering
