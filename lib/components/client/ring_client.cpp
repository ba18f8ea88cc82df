// ring_client: the thread that keeps a copy of a member's ring table current, and the lookups in
// that table.
#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <cinttypes>
#include <condition_variable>
#include <cstdio>
#include <deque>
#include <lifering/detail/throw_if.hpp>
#include <lifering/detail/timeout.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/ring_client.hpp>
#include <map>
#include <thread>
#include <utility>

#include "base/option_checks.hpp"
#include "base/percent_encoding.hpp"
#include "base/system/descriptor.hpp"
#include "base/system/fork.hpp"
#include "base/system/socket_address.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"
#include "client/table.hpp"
#include "http_client/session.hpp"
#include "net/dns/name_lookup.hpp"
#include "ring/publication/publication.hpp"

namespace lifering {

using namespace std::chrono_literals;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

namespace client_detail {

struct http_server {
  std::string name;  ///< `IP:PORT`, or the path of a Unix socket.
  http_client::destination to;

  friend bool operator==(const http_server&, const http_server&) = default;
};

namespace {

/// The least average time between two requests, so that a faulty server can't make the client spin.
constexpr milliseconds request_interval = 20ms;
/// After a quiet period, this many requests don't wait, as when the followed member crashes.
constexpr int request_burst = 20;
/// The least time between the starts of two passes through the list of member addresses.
constexpr milliseconds round_interval = 500ms;
/// After this many responses from members that may be partitioned from the cluster's majority, we
/// stop looking for a member of the majority.
constexpr std::size_t max_minority_responses = 16;
/// A server that was unresponsive gets only this fraction of the timeout when we retry it, because
/// no change can reach us meanwhile.
constexpr int retry_timeout_divisor = 4;
/// The largest ring table has 2^22 segments with a two-byte owner each, which is 8 MiB. The other
/// 8 MiB leave room for the list of members.
constexpr std::size_t max_response_bytes = 16 << 20;

bool is_control_address(const std::string& address) {
  if (base::is_socket_path(address)) return address.size() <= base::socket_address::max_path;
  // We parse the address like that of a seed (a member to join through). But it must include a port
  // or name an SRV record, because a member's HTTP control endpoint has no default port.
  const http_client::control_url url(address);
  const auto seed = net::seed::parse(url.address);
  return seed && (seed->is_service ? url.address == address : seed->has_port);
}

/// The beginning of what a server has sent, for an error message. A server may repeat our request,
/// so the bearer token is replaced by a placeholder.
std::string redacted_first_line(std::string_view text, std::string_view bearer_token) {
  constexpr std::size_t max_line = 300;
  std::string line;
  while (!text.empty() && text.front() != '\n' && line.size() < max_line) {
    const bool is_secret = !bearer_token.empty() && text.starts_with(bearer_token);
    line += is_secret ? "[token]" : text.substr(0, 1);
    text.remove_prefix(is_secret ? bearer_token.size() : 1);
  }
  return base::in_one_line(line);
}

/// Extracts the cluster id, percent-encoded. It takes only characters that are safe to send back in
/// a request.
std::string cluster_id_in(std::string_view content_type) {
  constexpr std::string_view prefix = "application/octet-stream; cluster=";
  constexpr std::size_t max_length = 3 * 64;
  if (!content_type.starts_with(prefix)) return {};
  const auto rest = content_type.substr(prefix.size(), max_length);
  const std::string allowed = std::string(base::unreserved_characters) + '%';
  return std::string(rest.substr(0, rest.find_first_not_of(allowed)));
}

errc error_of(http_client::outcome ending) {
  using enum http_client::outcome;
  if (ending == timed_out) return errc::timed_out;
  return ending == not_connected || ending == failed ? errc::unreachable : errc::not_a_member;
}

std::uint32_t segment_of(const table& ring, std::string_view key) noexcept {
  return mix32(crc32(key)) >> (32 - ring.bits);
}

/// Compares the tables of two sides of a partition. The side with fewer members is smaller. If both
/// have equally many, the side whose first member name sorts later is smaller.
bool is_smaller_side(const table& side, const table& other) {
  if (side.members.size() != other.members.size())
    return side.members.size() < other.members.size();
  return !side.members.empty() && side.members[0].name > other.members[0].name;
}

}  // namespace

/// Keeps the client's copy of the ring table current. On a dedicated thread, it long-polls one
/// member, and moves to the next when that one fails.
class follower {
 public:
  explicit follower(ring_client_options given) : options(std::move(given)) {}
  ~follower() {
    ::eventfd_write(stop_event_.get(), 1);
    if (thread_.joinable()) thread_.join();
  }

  /// `on_new_table` is called after each new table.
  void start(std::function<void()> on_new_table) {
    on_new_table_ = std::move(on_new_table);
    thread_ = base::start_thread("lifering-client", [this] { run(); });
  }

  static constexpr auto never = steady_clock::time_point::min();

  ring_detail::publication<table> published{std::make_shared<table>()};
  const ring_client_options options;
  const base::fork_detector forks{};
  /// When a member last sent or confirmed the published table.
  std::atomic<steady_clock::time_point> confirmed_at{never};
  /// We also hold this mutex while changing the atomic `confirmed_at`, so that a thread that waits
  /// on `confirmed` can't miss the wake-up.
  base::mutex mutex;
  /// Notified when a member sends or confirms the table.
  std::condition_variable confirmed;
  result<> last_error LIFERING_GUARDED_BY(mutex);

 private:
  /// The outcome of one request to a member for its ring table.
  struct poll_result {
    std::shared_ptr<const table> sent_table{};  ///< The member's table, or null after an error.
    bool has_http_status = false;               ///< Whether the server has sent an HTTP status.
    http_server sender{};                       ///< Set together with `sent_table`.
    steady_clock::time_point time = steady_clock::now();
  };

  /// The state of one round, which is one pass through all addresses of members.
  struct round {
    /// Whether a member that can reach the majority of the cluster has sent its table.
    bool has_majority_table = false;
    /// The fallback if no member of the majority responds: of the tables from members that may be
    /// isolated, the one with the most members.
    poll_result best_minority{};
  };

  void run();
  void follow_all_servers(round& progress);
  void follow_server(const http_server& server, std::size_t server_count, round& progress);
  poll_result watch_minority(const poll_result& used);
  std::vector<http_server> resolve(const std::string& address);
  poll_result request_table(const http_server& server, milliseconds wait, milliseconds timeout);
  void consider(const poll_result& received, round& progress);
  void accept(const poll_result& given);
  /// Records the error for last_error(), and returns a poll_result without a table.
  poll_result fail(const std::string& address, const result<>& error) {
    const base::unique_lock lock(mutex);
    last_error = failure(error.error(),
                         "failed to fetch the ring table from " + address + ": " + error.message());
    return {};
  }

  /// Sleeps until that time. Returns false immediately if the client is being destroyed.
  bool sleep_until(steady_clock::time_point time) const {
    pollfd stop{stop_event_.get(), POLLIN, 0};
    for (;;) {
      const auto remaining = std::chrono::ceil<milliseconds>(time - steady_clock::now());
      const int ready = ::poll(&stop, 1, static_cast<int>(std::max(remaining, 0ms).count()));
      if (ready >= 0 || errno != EINTR) return ready <= 0;
    }
  }
  bool is_running() const { return sleep_until(steady_clock::now()); }

  /// Becomes readable when the thread must stop.
  const base::descriptor stop_event_{::eventfd(0, EFD_CLOEXEC)};
  steady_clock::time_point next_request_at_{};
  /// The table that we have received last. Normally lookups use it too (`published`). If its sender
  /// may be partitioned from the cluster's majority, we hold it back while we look for a better
  /// one.
  std::shared_ptr<const table> last_received_ = published.latest();
  /// The servers that rounds skip, in the order in which watch_minority() retries them. Each has
  /// failed to respond since we last received a table of the majority.
  std::deque<http_server> unresponsive_;
  /// The cluster id that we send with each request, percent-encoded. Members of any other cluster
  /// reject the request.
  std::string cluster_id_ = base::percent_encoded(options.cluster);
  std::function<void()> on_new_table_;
  /// The DNS lookup for each configured host name.
  std::map<std::string, net::name_lookup> lookups_;
  http_client::session session_;
  std::jthread thread_;
};

/// The polling thread's loop. Each round goes through all configured addresses. A table from a
/// member that sees only a minority of the cluster is used only at the end of a round in which no
/// better one came. Such a member may have just restarted or be isolated, and its table would then
/// send all keys to the few members that it sees.
void follower::run() {
  steady_clock::time_point next_round;
  round progress;
  do {
    next_round = steady_clock::now() + round_interval;
    follow_all_servers(progress);
    const round ended = std::exchange(progress, {});
    if (!ended.best_minority.sent_table) {
      unresponsive_.clear();  // There is no table that waiting for these servers would delay.
    } else if (!ended.has_majority_table && is_running()) {
      accept(ended.best_minority);
      consider(watch_minority(ended.best_minority), progress);
    }
  } while (sleep_until(next_round));
}

void follower::follow_all_servers(round& progress) {
  std::vector<http_server> known;
  for (const auto& address : options.members) {
    const auto servers = resolve(address);
    for (const auto& server : servers) {
      known.push_back(server);
      if (std::ranges::count(unresponsive_, server) == 0)
        follow_server(server, options.members.size() * servers.size(), progress);
    }
  }
  std::erase_if(unresponsive_,
                [&](const auto& each) { return std::ranges::count(known, each) == 0; });
}

/// Polls one server for as long as its responses come from members in the cluster's majority. After
/// a response from a member that may be isolated, we poll the same address again, because it may be
/// a load balancer that picks another member next time. To bound these retries, each of the
/// `server_count` servers gets an equal share of `max_minority_responses`.
void follower::follow_server(const http_server& server, std::size_t server_count, round& progress) {
  // Our first request demands an immediate response, and only later ones are long polls. Behind a
  // proxy, a dead member shows only as a timeout, and a long poll has a much longer timeout.
  bool has_responded = false;
  for (std::size_t attempts = 0; attempts * server_count < max_minority_responses;) {
    const auto& best = progress.best_minority.sent_table;
    const bool is_current = last_received_->tag == published.latest()->tag && !best;
    const poll_result received = request_table(
        server, is_current && has_responded ? options.heartbeat : 0ms, options.timeout);
    if (!received.has_http_status && !has_responded) return unresponsive_.push_back(server);
    has_responded = true;
    consider(received, progress);
    if (received.sent_table && !received.sent_table->minority) {
      attempts = 0;
      continue;
    }
    if (!received.sent_table && !(received.has_http_status && attempts > 0)) return;
    // The retries guard against switching to a worse table, so they are needless if we keep ours.
    if (best && best->tag == published.latest()->tag) return;
    ++attempts;
  }
}

/// Waits for a reason to begin the next round while we use a minority's table. That state can last
/// for days, as with a single member or after most hosts were lost. Returns the response of a
/// server that has come back, or else that of a long poll to the table's sender.
follower::poll_result follower::watch_minority(const poll_result& used) {
  const milliseconds timeout = options.timeout / retry_timeout_divisor;
  const auto deadline = steady_clock::now() + timeout;
  for (auto left = unresponsive_.size(); left > 0 && steady_clock::now() < deadline; --left) {
    const http_server server = unresponsive_.front();
    unresponsive_.pop_front();
    if (auto received = request_table(server, 0ms, timeout); received.has_http_status)
      return received;
    unresponsive_.push_back(server);
  }
  accept(used);  // Clears the errors of the retries.
  return request_table(used.sender, options.heartbeat, options.timeout);
}

std::vector<http_server> follower::resolve(const std::string& address) {
  if (base::is_socket_path(address)) return {{address, http_client::at_socket(address)}};
  const http_client::control_url url(address);
  const auto server_at = [&](const endpoint& found) -> http_server {
    const std::string name = found.to_string();
    if (!url.uses_tls) return {name, http_client::at_address(name)};
    auto to = http_client::at_address(url.address, true, options.ca_file);
    to.address = base::host_part(name);
    return {name, to};
  };
  const auto seed = *net::seed::parse(url.address);
  if (seed.address) return {server_at(*seed.address)};
  auto& lookup = lookups_.try_emplace(address, seed, net::lookup_settings{}).first->second;
  lookup.begin();
  // A DNS lookup that exceeds the timeout keeps running, and the next round takes its result.
  constexpr milliseconds stop_check_interval = 50ms;
  const auto deadline = steady_clock::now() + options.timeout;
  std::optional<net::lookup_result> found;
  while (!found && is_running() && steady_clock::now() < deadline)
    found = lookup.wait(stop_check_interval);
  if (!found) found = net::lookup_result{.error = errc::timed_out};
  if (found->error) fail(address, failure(errc::unreachable, found->error.message()));
  std::vector<http_server> servers;
  std::ranges::transform(found->addresses, std::back_inserter(servers), server_at);
  return servers;
}

/// Requests the table. The member responds as soon as its table differs from `last_received_`, or
/// else confirms that table after `wait`.
follower::poll_result follower::request_table(const http_server& server, milliseconds wait,
                                              milliseconds timeout) {
  if (!sleep_until(next_request_at_)) return {};
  next_request_at_ =
      std::max(next_request_at_, steady_clock::now() - request_burst * request_interval) +
      request_interval;
  char tag[17];
  std::snprintf(tag, sizeof tag, "%016" PRIx64, last_received_->tag);
  const http_client::request request{
      .path = "/ring/table?format=1&after=" + std::string(tag) +
              "&timeout_ms=" + std::to_string(wait.count()) +
              "&ring=" + base::percent_encoded(options.ring) + "&cluster=" + cluster_id_,
      .authorization = options.token.empty() ? "" : "Bearer " + options.token,
      .max_response_bytes = max_response_bytes,
      .closes_connection = true,  // So that a load balancer picks a member for each request.
      .connect_timeout = timeout};
  const std::string& address = server.name;
  http_client::transfer transfer(session_, server.to, request, wait + timeout);
  while (transfer.is_pending()) {
    if (!session_.advance(timeout, stop_event_.get())) return {};
  }
  const http_client::response& received = transfer.received();
  const long status = received.status;
  if (status == 0) return fail(address, failure(error_of(received.ending), received.error));
  if (status == 204 && last_received_->tag != 0) return {last_received_, true, server};
  if (status != 200) {
    const auto code = status >= 500 ? errc::busy : errc::invalid_option;
    const auto reason = redacted_first_line(received.body, options.token);
    fail(address, failure(code, "HTTP status " + std::to_string(status) + ' ' + reason));
    return {.has_http_status = true};
  }
  auto parsed = parse_table(received.body);
  if (!parsed) return fail(address, parsed);
  parsed->cluster = cluster_id_in(received.content_type);
  last_received_ = std::make_shared<table>(std::move(*parsed));
  return {last_received_, true, server};
}

/// Uses a table of the majority immediately. Any other table only becomes a candidate of the round.
void follower::consider(const poll_result& received, round& progress) {
  if (!received.sent_table) return;
  const auto& best = progress.best_minority.sent_table;
  if (!received.sent_table->minority) {
    accept(received);
    progress = {.has_majority_table = true};
    unresponsive_.clear();
  } else if (!best || !is_smaller_side(*received.sent_table, *best)) {
    progress.best_minority = received;
  }
}

void follower::accept(const poll_result& given) {
  if (cluster_id_.empty()) cluster_id_ = given.sent_table->cluster;
  const bool is_new = given.sent_table->tag != published.latest()->tag;
  if (is_new) published.publish(given.sent_table);
  last_received_ = published.latest();
  {
    const base::unique_lock lock(mutex);
    confirmed_at = given.time;
    last_error = {};
    confirmed.notify_all();
  }
  if (is_new) on_new_table_();
}

}  // namespace client_detail

using client_detail::follower;
using client_detail::segment_of;

const table_member* table_view::owner(std::string_view key) const& noexcept {
  const auto number = table_->owners[segment_of(*table_, key)];
  return number == 0 || key.empty() ? nullptr : &table_->members[number - 1U];
}

const table_member* table_view::route(std::string_view key,
                                      std::uint64_t request_number) const& noexcept {
  const auto found = table_->shared.find(segment_of(*table_, key));
  if (found == table_->shared.end() || key.empty()) return owner(key);
  const auto& claimants = found->second;
  const auto number = claimants[static_cast<std::size_t>(request_number % claimants.size())];
  return &table_->members[number - 1U];
}

std::span<const table_member> table_view::members() const& noexcept {
  return table_->members;
}

std::uint64_t table_view::fingerprint() const noexcept {
  return table_->fingerprint;
}

std::optional<problem> ring_client_options::validate() const {
  base::option_checks check;
  check.require(!members.empty(), errc::invalid_option, [] {
    return "members must not be empty: specify the control address of at least one member";
  });
  for (const auto& address : members) {
    check.require(client_detail::is_control_address(address), errc::invalid_address, [&] {
      // The part before an @ may be a password, so the error message leaves it out.
      const auto at = address.rfind('@');
      return base::quoted(at == address.npos ? address : "..." + address.substr(at)) +
             " is not a valid control address: expected HOST:PORT, https://HOST[:PORT], srv:NAME "
             "or a Unix socket path";
    });
  }
  check.require(std::ranges::all_of(token, [](char c) { return c >= '!' && c <= '~'; }),
                errc::invalid_option, [] {
                  return "invalid bearer token: expected only printable ASCII characters, without "
                         "spaces or line breaks";
                });
  check.range("heartbeat", heartbeat, 100ms, 30s);
  check.range("timeout", timeout, 100ms, 10min);
  return check.result();
}

ring_client::ring_client(ring_client_options options)
    : follower_(std::make_unique<follower>(std::move(options))) {
  throw_if(follower_->options.validate());
  follower_->start([&self = *follower_, mask = base::signal_mask::of_this_thread()] {
    if (!self.options.on_change) return;
    const base::scoped_signal_mask application_mask(mask);
    const auto pin = self.published.acquire();
    self.options.on_change({pin.state, pin.hazard});
  });
}

ring_client::~ring_client() {
  if (follower_->forks.is_forked_child()) base::leak_on_purpose(std::move(follower_));
}

table_view ring_client::ring() const noexcept {
  const auto pin = follower_->published.acquire();
  return {pin.state, pin.hazard};
}

result<> ring_client::wait_for_table(milliseconds timeout) const {
  base::unique_lock lock(follower_->mutex);
  follower_->confirmed.wait_for(lock, detail::bounded(timeout),
                                [this] { return age() != milliseconds::max(); });
  if (follower_->confirmed_at.load() != follower::never) return {};
  if (!follower_->last_error) return follower_->last_error;
  return failure(errc::timed_out, "timed out waiting for a member to send the ring table");
}

milliseconds ring_client::age() const noexcept {
  const auto confirmed = follower_->confirmed_at.load();
  if (confirmed == follower::never) return milliseconds::max();
  return std::chrono::floor<milliseconds>(steady_clock::now() - confirmed);
}

result<> ring_client::last_error() const {
  const base::unique_lock lock(follower_->mutex);
  return follower_->last_error;
}

}  // namespace lifering
