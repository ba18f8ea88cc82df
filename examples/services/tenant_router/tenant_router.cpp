// An HTTP router that sends all requests of a tenant to the same backend, and a small backend to
// put behind it. Routers and backends are members of one cluster, so any number of routers agree on
// a tenant's backend. The command `instance` starts a backend, which returns its name in
// X-Instance.
//
//     tenant_router instance a 127.0.0.1:7001 127.0.0.1:8001 &
//     tenant_router instance b 127.0.0.1:7002 127.0.0.1:8002 127.0.0.1:7001 &
//     tenant_router router r 127.0.0.1:7000 127.0.0.1:8000 127.0.0.1:7001 &
//     curl -i -H 'X-Tenant: acme' http://127.0.0.1:8000/
//
// Load balancing: backends count their requests by tenant. A balancer moves hot tenants to less
// busy backends. A tenant that is too large for one backend is spread across several.
//
// Load spikes: if a backend is busy and has 1.25 times its share of this router's in-flight
// requests, further requests spill over to the next backend in the tenant's preference list.
//
// Pins: a pinned tenant never spills over, and gets status 502 if its backend is too slow.
//
// Failures: if a backend does not respond, the router triggers a probe of it and tries the next
// backend. A POST or PATCH that may have been delivered is not retried, and gets status 502.
//
// Sessions: `X-Session: new` opens a session, and the response returns its id in the same header.
// Requests with that id go to the same backend, even after the tenant has moved. A session ends
// after a DELETE or after 10 s of inactivity. Only the tenant that opened a session can use it.
// Each tenant can have up to 256 sessions per backend.
//
// Restarts: on SIGTERM, a backend hands off its tenants. It keeps listening until all routers have
// seen the handoff and its sessions have ended, so no request fails.
//
// X-Tenant is not authenticated, so whatever authenticates your clients must set it.
// This file has the routing. The forwarding is in http_proxy.hpp, and the server is that of the
// other services, ../http_server.hpp.
#include <algorithm>
#include <boost/asio/post.hpp>
#include <boost/asio/signal_set.hpp>
#include <condition_variable>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cluster.hpp>
#include <lifering/cluster/monitor.hpp>
#include <map>
#include <mutex>
#include <random>
#include <set>

#include "environment.hpp"
#include "http_proxy.hpp"

namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;
using web::awaitable, web::status, web::text_response, web::verb;

constexpr const char* usage =
    R"(usage: tenant_router instance|router NAME GOSSIP_IP:PORT HTTP_IP:PORT [SEED...] [OPTION...]
`instance` starts a backend, and `router` a router.
  --busy N        router: in-flight requests at which a backend is considered busy (default 64)
  --timeout MS    router: how long to wait for a backend before trying the next (default 1000)
  --width N       backend: how many backends may share one tenant (default 8)
  --min-load N    backend: requests per second below which no tenant is moved away (default 50)
  --interval MS   backend: interval between balancer rounds (default 5000)
  --weight W      backend: capacity relative to other backends, such as 0.5 or 2 (default 1)
  --zone NAME     backend: availability zone; a shared tenant is spread across zones
  --control ADDR  serve the status page, /metrics and the lifering command at IP:PORT or a path
If LIFERING_KEY_FILE names a key file, gossip is encrypted with it. HTTP is not.
)";

constexpr auto agreement_timeout = 5s;  ///< How long to wait until all peers have the same ring.
constexpr auto session_idle_time = 10s;
constexpr auto drain_timeout = 20s;  ///< How long to wait for sessions after SIGTERM.

struct settings {
  lifering::options member;
  lifering::endpoint http;
  unsigned busy = 64;  ///< With this many requests in flight, a backend counts as busy.
  unsigned timeout_ms = 1000;
  unsigned width = 8;  ///< How many backends may share one tenant.
  unsigned min_load = 50;
  unsigned interval_ms = 5000;
};

web::tcp::endpoint to_asio(const lifering::endpoint& address) {
  namespace ip = boost::asio::ip;
  const ip::address_v6 v6(address.bytes, address.scope);
  if (address.is_v4()) return {ip::make_address_v4(ip::v4_mapped, v6), address.port};
  return {v6, address.port};
}

/// Serves HTTP by calling `service.serve()`, until the result is destroyed.
web::server serve_http(const lifering::endpoint& address, auto& service) {
  return {address.to_string(), [&service](web::client& client) { return service.serve(client); },
          web::proxy_options};
}

/// Responds to each request with the backend name and the tenant name, and keeps sessions in
/// memory.
class backend {
 public:
  backend(lifering::cluster& cluster, const settings& config)
      : cluster_(cluster),
        balancer_(cluster, {.max_width = config.width,
                            .min_load = static_cast<double>(config.min_load),
                            .interval = std::chrono::milliseconds(config.interval_ms)}) {}

  awaitable<void> serve(web::client& client) {
    web::request request;
    co_await client.read_request(request, web::max_request_body, [](std::string_view) {});
    co_await client.reply(handle(request));
  }

  void wait_for_sessions(steady_clock::time_point deadline) {
    std::unique_lock lock(mutex_);
    expire_sessions();
    while (!last_used_.empty() && steady_clock::now() < deadline) {
      no_sessions_.wait_for(lock, 1s);
      expire_sessions();
    }
  }

 private:
  static constexpr std::size_t max_sessions = 10'000;
  static constexpr std::ptrdiff_t max_sessions_per_tenant = 256;
  static constexpr std::size_t max_tenant_size = 256;  ///< Each session stores its tenant's name.

  web::response handle(const web::request& request) {
    const lifering::member self = cluster_.self();
    const std::string tenant(request["X-Tenant"]);
    balancer_.count(tenant);
    auto response = text_response(self.name + ' ' + tenant);
    response.set("X-Instance", self.name);
    std::string id(request["X-Session"]);
    if (id.empty()) return response;

    const std::lock_guard lock(mutex_);
    expire_sessions();
    if (id == "new") {
      if (tenant.size() > max_tenant_size) {
        return text_response("X-Tenant must not exceed 256 bytes in a session",
                             status::bad_request);
      }
      if (sessions_of(tenant) == max_sessions_per_tenant || last_used_.size() == max_sessions) {
        return text_response("too many sessions", status::service_unavailable);
      }
      id = random_id() + '@' + self.name;  // Routers find the session's backend by this name.
    } else if (last_used_.erase({tenant, id}) == 0) {
      return text_response("the session has ended", status::gone);
    }
    if (request.method() != verb::delete_) last_used_[{tenant, id}] = steady_clock::now();
    if (last_used_.empty()) no_sessions_.notify_all();
    response.set("X-Session", id);
    return response;
  }

  std::ptrdiff_t sessions_of(const std::string& tenant) const {
    const auto first = last_used_.lower_bound({tenant, ""});
    const auto is_of_another = [&](const auto& session) { return session.first.first != tenant; };
    return std::distance(first, std::find_if(first, last_used_.end(), is_of_another));
  }

  /// Returns 128 random bits in hexadecimal, which nobody can guess.
  std::string random_id() {
    std::string id;
    while (id.size() < 32)
      id += "0123456789abcdef"[random_() % 16];
    return id;
  }

  /// Removes idle sessions. That visits all sessions, so it is done at most once a second.
  void expire_sessions() {
    const auto now = steady_clock::now();
    if (now < next_expiry_) return;
    next_expiry_ = now + 1s;
    const auto oldest = now - session_idle_time;
    std::erase_if(last_used_, [oldest](const auto& session) { return session.second < oldest; });
  }

  const lifering::cluster& cluster_;
  lifering::balancer balancer_;
  std::mutex mutex_;
  std::condition_variable no_sessions_;
  /// When each session was last used, by tenant and session id.
  std::map<std::pair<std::string, std::string>, steady_clock::time_point> last_used_;
  steady_clock::time_point next_expiry_;
  std::random_device random_;
};

/// Chooses a backend for each request. It needs no lock, since one thread serves all clients.
class router {
 public:
  router(lifering::cluster& cluster, const settings& config)
      : cluster_(cluster), busy_threshold_(config.busy), timeout_(config.timeout_ms) {}

  awaitable<void> serve(web::client& client) {
    web::stored_request request(spool_);
    co_await request.read_from(client);
    co_await handle(client, request);
  }

 private:
  awaitable<void> handle(web::client& client, web::stored_request& request) {
    const auto reject = [&client](status code, const char* text) {
      return client.reply(text_response(text, code));
    };
    // With two values in a header, we and the backend might each use a different one.
    if (request["X-Tenant"].empty() || request.count("X-Tenant") > 1 ||
        request.count("X-Session") > 1 || request.count("Host") > 1) {
      return reject(
          status::bad_request,
          "expected exactly one X-Tenant header, and at most one X-Session and one Host header");
    }
    if (request.method() == verb::connect)
      return reject(status::not_implemented, "CONNECT is not supported");
    if (!web::count_hop(request)) return reject(status::loop_detected, "too many hops");

    const std::string session(request["X-Session"]);
    const bool has_session = !session.empty() && session != "new";
    auto targets =
        has_session ? session_backend(session) : candidates(std::string(request["X-Tenant"]));
    if (targets.empty() && has_session) return reject(status::gone, "the session has ended");
    if (targets.empty()) return reject(status::service_unavailable, "no backend is serving");
    return forward(client, request, std::move(targets));
  }

  /// The backend that a session's id names. A draining backend owns no tenant, but is still found
  /// here.
  std::vector<lifering::member> session_backend(const std::string& session) const {
    const auto members = cluster_.members();
    const auto* member = members.find(session.substr(session.find('@') + 1));
    if (member == nullptr || member->service.empty()) return {};
    return {*member};
  }

  /// The backends to try, in order: the one chosen by load, and then the tenant's owner and its
  /// next two fallbacks on the ring.
  std::vector<lifering::member> candidates(const std::string& tenant) {
    auto targets = cluster_.owners(tenant, 3);
    const auto ring = cluster_.ring();
    // Report a load of 0 for a backend below the busy threshold. With only a few requests in
    // flight, a backend often exceeds its share by chance, which is no reason to divert a tenant.
    const auto load = [this](const lifering::ring_node& node) -> std::uint64_t {
      const std::size_t count = in_flight_.count(node.name);
      return count < busy_threshold_ ? 0 : count;
    };
    const lifering::ring_node* picked = ring.pick(tenant, load, in_flight_.size(), 1250);
    // If pick() chose the owner, the owner isn't overloaded. The balancer may have spread the
    // tenant over several backends, so choose one of those at random.
    if (picked == ring.owner(tenant)) picked = ring.route(tenant, random_());
    if (picked == ring.owner(tenant)) return targets;
    const auto members = cluster_.members();
    if (const auto* chosen = members.find(picked->name)) {
      std::erase_if(targets, [&](const auto& each) { return each.name == chosen->name; });
      targets.insert(targets.begin(), *chosen);
    }
    return targets;
  }

  bool is_pinned(const std::string& tenant) const {
    const auto ring = cluster_.ring();
    const lifering::claimed_segment* claim = ring.claim_of(ring.segment(tenant));
    return claim != nullptr && claim->pinned;
  }

  /// Tries the targets in turn, and relays the first response.
  awaitable<void> forward(web::client& client, const web::stored_request& request,
                          std::vector<lifering::member> targets) {
    const verb method = request.method();
    const bool is_idempotent = method == verb::get || method == verb::head || method == verb::put ||
                               method == verb::delete_ || method == verb::options;
    for (const lifering::member& target : targets) {
      const auto address = lifering::endpoint::parse(target.service);
      if (!address) continue;
      // The pool's key includes the tenant, so tenants share no connection. Then even a backend
      // that loses track of where a request ends can't send one tenant's response to another.
      web::exchange exchange(client, target.service + ' ' + std::string(request["X-Tenant"]),
                             timeout_);
      const auto deadline = steady_clock::now() + timeout_;
      const auto in_flight_entry = in_flight_.insert(target.name);
      const bool responded = co_await exchange.send_request(to_asio(*address), request);
      in_flight_.erase(in_flight_entry);
      if (responded) co_return co_await exchange.relay_to(client);
      static_cast<void>(lifering::monitor(cluster_).suspect(target.name));  // Triggers a probe.
      if (exchange.was_sent() && !is_idempotent) break;
      // After a timeout, try no other backend for a pinned tenant. The tenant may have overloaded
      // its own backend, and would overload the others too.
      if (steady_clock::now() >= deadline && is_pinned(std::string(request["X-Tenant"]))) break;
    }
    co_await client.reply(text_response("the backend did not respond", status::bad_gateway));
  }

  lifering::cluster& cluster_;
  unsigned busy_threshold_;
  std::chrono::milliseconds timeout_;
  web::spool spool_;
  std::multiset<std::string> in_flight_;  ///< The backend's name, for each request in flight.
  std::mt19937 random_;
};

/// Prints an error that doesn't end the program.
void warn_if_failed(const lifering::result<>& outcome) {
  if (!outcome) std::cerr << outcome.message() << '\n';
}

// The main thread only waits here for a signal or for the member to terminate.
boost::asio::io_context main_loop;

/// Waits until the member serves, or a signal arrives. The signal doesn't call begin_leave(),
/// because a backend must stay in the routers' member lists until its sessions have ended.
void join_unless_signaled(lifering::cluster& cluster) {
  cluster.on_event([](const lifering::end_event&) { main_loop.stop(); });
  static bool has_result = false;  // After a signal, the callback outlives this function.
  cluster.serve_when_joined([](const lifering::result<>& serving) {
    warn_if_failed(serving);
    boost::asio::post(main_loop, [] { has_result = true; });
  });
  while (!has_result && !main_loop.stopped())
    main_loop.run_one();
}

/// Serves until a signal arrives or the member terminates.
void serve_until_signal(lifering::cluster& cluster) {
  if (main_loop.stopped()) return;
  warn_if_failed(cluster.await_agreement(agreement_timeout));
  if (cluster.readiness()) std::cout << "ready" << std::endl;
  main_loop.run();
}

int run_backend(settings config) {
  config.member.service = config.http.to_string();
  lifering::cluster cluster(config.member);
  cluster.start();
  backend service(cluster, config);
  const web::server server = serve_http(config.http, service);
  join_unless_signaled(cluster);
  serve_until_signal(cluster);
  cluster.drain();
  warn_if_failed(cluster.await_agreement(agreement_timeout));
  std::cout << "drained" << std::endl;
  service.wait_for_sessions(steady_clock::now() + drain_timeout);
  cluster.begin_leave();
  return exit_code(cluster.wait_for_termination());
}

int run_router(settings config) {
  config.member.weight = *lifering::weight::from_thousandths(0);  // An observer owns no keys.
  lifering::cluster cluster(config.member);
  cluster.start();
  // Join before opening the port, because routing needs the ring.
  join_unless_signaled(cluster);
  {
    router routes(cluster, config);
    const web::server server = serve_http(config.http, routes);
    serve_until_signal(cluster);
  }
  cluster.begin_leave();
  return exit_code(cluster.wait_for_termination());
}

/// Sets the option `name` from `text`.
void read_option(const std::string& name, const std::string& text, settings& to) {
  const std::map<std::string, unsigned*> numbers{{"--busy", &to.busy},
                                                 {"--timeout", &to.timeout_ms},
                                                 {"--width", &to.width},
                                                 {"--min-load", &to.min_load},
                                                 {"--interval", &to.interval_ms}};
  if (numbers.contains(name)) {
    *numbers.at(name) = parse_number(name, text, 1);
  } else if (name == "--weight") {
    const auto weight = lifering::weight::parse(text);
    if (!weight)
      throw std::runtime_error("--weight must be a number such as 0.5, but is \"" + text + '"');
    to.member.weight = *weight;
  } else if (name == "--zone") {
    to.member.zone = text;
  } else if (name == "--control") {
    to.member.control = text;
  } else {
    throw std::runtime_error("unknown option " + name +
                             "; run tenant_router without arguments for usage");
  }
}

settings read_settings(const std::vector<std::string>& arguments) {
  settings result;
  result.member = lifering::options_from_environment(
      {.name = arguments[1], .cluster = "tenant_router", .bind = arguments[2]});
  const auto http = lifering::endpoint::parse(arguments[3]);
  if (!http || http->port == 0)
    throw std::runtime_error("invalid HTTP address " + arguments[3] +
                             ": expected IP:PORT with a nonzero port");
  result.http = *http;
  for (std::size_t i = 4; i < arguments.size(); ++i) {
    const std::string& argument = arguments[i];
    if (argument.starts_with("--")) {
      ++i;  // The next argument is the option's value.
      const std::string value = i < arguments.size() ? arguments[i] : "";
      read_option(argument, value, result);
    } else {
      result.member.seeds.push_back(argument);
    }
  }
  return result;
}

}  // namespace

int main(int argc, char** argv) try {
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  if (arguments.size() < 4 || (arguments[0] != "instance" && arguments[0] != "router")) {
    std::cerr << usage;
    return 2;
  }
  boost::asio::signal_set signals(main_loop, SIGTERM, SIGINT);
  signals.async_wait([](auto, int) { main_loop.stop(); });
  const settings config = read_settings(arguments);
  return arguments[0] == "instance" ? run_backend(config) : run_router(config);
} catch (const std::exception& error) {
  std::cerr << "tenant_router: " << error.what() << '\n';
  return 2;
}
