// An HTTP router that sends all requests of a tenant to the same instance of a service, and a small
// service to put behind it. Any number of routers agree on a tenant's instance.
//
//     tenant_router instance a 127.0.0.1:7001 127.0.0.1:8001 &
//     tenant_router instance b 127.0.0.1:7002 127.0.0.1:8002 127.0.0.1:7001 &
//     tenant_router router r 127.0.0.1:7000 127.0.0.1:8000 127.0.0.1:7001 &
//     curl -i -H 'X-Tenant: acme' http://127.0.0.1:8000/
//
// Load: an instance that is busy and has 1.25 times its share of this router's requests in flight
// gets no more; they spill over to the next instance in the tenant's preference list.
// Failures: if an instance doesn't answer, the cluster is asked to probe it and the request goes to
// the next. A POST or PATCH that may have arrived is not repeated; it gets 502.
// Sessions: `X-Session: new` opens one, and the answer has its id in that header. Requests with the
// id go to the same instance even after the tenant has moved, until a DELETE or ten idle seconds.
// Restarts: on SIGTERM an instance gives its tenants away, waits until all routers know that and
// its sessions have ended, and only then stops listening. No request fails.
#include <httplib.h>
#include <signal.h>

#include <algorithm>
#include <charconv>
#include <condition_variable>
#include <functional>
#include <iostream>
#include <lifering/lifering.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <thread>

#include "join.hpp"

namespace {

using namespace std::chrono_literals;
using httplib::Request;
using httplib::Response;
using std::chrono::steady_clock;

constexpr const char* usage =
    R"(usage: tenant_router instance|router NAME GOSSIP_IP:PORT HTTP_IP:PORT [SEED...] [OPTION...]
  --busy N      router: requests in flight from which an instance counts as busy (default 64)
  --timeout MS  router: how long to wait for an instance before trying the next (default 1000)
)";

constexpr auto agreement_timeout = 5s;
constexpr auto session_idle_time = 10s;
constexpr auto drain_timeout = 20s;  ///< Sessions that last longer after a SIGTERM are cut off.
constexpr auto keep_alive_time = 3s;

struct settings {
  lifering::options member;
  lifering::endpoint http;
  std::vector<std::string> seeds;
  unsigned busy = 64;
  unsigned timeout_ms = 1000;
};

void reply(Response& response, int status, const std::string& text) {
  response.status = status;
  response.set_content(text + '\n', "text/plain");
}

/// Serves from construction on. The destructor waits for the requests in flight.
class http_server : httplib::Server {
 public:
  http_server(const lifering::endpoint& address, const Handler& handler) {
    Get(".*", handler).Put(".*", handler).Post(".*", handler).Patch(".*", handler);
    Delete(".*", handler).Options(".*", handler);
    new_task_queue = [] { return new httplib::ThreadPool(256); };  // One for each open connection.
    set_tcp_nodelay(true).set_payload_max_length(1 << 20);
    set_keep_alive_max_count(SIZE_MAX).set_keep_alive_timeout(keep_alive_time.count());
    set_socket_options([](int socket) {  // The default would let two processes share the port.
      const int yes = 1;
      ::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    });
    std::string host = address.to_string();
    host.erase(host.rfind(':'));
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    // The second listen() lengthens cpp-httplib's backlog of 5, which a burst would overflow.
    if (!bind_to_port(host, address.port) || ::listen(svr_sock_, SOMAXCONN) != 0) {
      throw std::runtime_error("can't listen on " + address.to_string());
    }
    thread_ = std::jthread([this] { listen_after_bind(); });
    while (!is_running()) {  // Until then, stop() would do nothing.
      std::this_thread::yield();
    }
  }
  ~http_server() override { stop(); }

 private:
  std::jthread thread_;
};

/// The service: answers with its name and the tenant's, and keeps sessions in memory.
class instance {
 public:
  explicit instance(const lifering::cluster& cluster) : cluster_(cluster) {}

  void serve(const Request& request, Response& response) {
    const lifering::member self = cluster_.self();
    if (std::string id = request.get_header_value("X-Session"); !id.empty()) {
      const std::lock_guard lock(mutex_);
      expire_sessions();
      if (id == "new") {
        if (last_used_.size() == sessions_max) return reply(response, 503, "too many sessions");
        // Routers read the name; the epoch keeps the ids of a restarted instance apart.
        id = std::to_string(self.epoch) + '-' + std::to_string(++opened_) + '@' + self.name;
      } else if (last_used_.erase(id) == 0) {
        return reply(response, 410, "the session has ended");
      }
      if (request.method != "DELETE") last_used_[id] = steady_clock::now();
      if (last_used_.empty()) no_sessions_.notify_all();
      response.set_header("X-Session", id);
    }
    response.set_header("X-Instance", self.name);
    reply(response, 200, self.name + ' ' + request.get_header_value("X-Tenant"));
  }

  void wait_for_sessions(steady_clock::time_point deadline) {
    std::unique_lock lock(mutex_);
    for (expire_sessions(); !last_used_.empty() && steady_clock::now() < deadline;
         expire_sessions()) {
      no_sessions_.wait_for(lock, 1s);
    }
  }

 private:
  static constexpr std::size_t sessions_max = 10'000;

  void expire_sessions() {
    const auto oldest = steady_clock::now() - session_idle_time;
    std::erase_if(last_used_, [oldest](const auto& session) { return session.second < oldest; });
  }

  const lifering::cluster& cluster_;
  std::mutex mutex_;
  std::condition_variable no_sessions_;
  std::map<std::string, steady_clock::time_point> last_used_;  ///< By session id.
  std::uint64_t opened_ = 0;
};

/// Idle keep-alive connections to the instances.
class connection_pool {
 public:
  using connection = std::unique_ptr<httplib::Client>;

  connection take(const std::string& address, std::chrono::milliseconds timeout) {
    const std::lock_guard lock(mutex_);
    // Close well before the instance does, so that no request meets a closing connection.
    const auto oldest = steady_clock::now() - keep_alive_time / 3;
    std::erase_if(idle_, [oldest](const auto& each) { return each.second.since < oldest; });
    if (auto found = idle_.extract(address)) return std::move(found.mapped().client);
    auto client = std::make_unique<httplib::Client>("http://" + address);
    client->set_keep_alive(true);
    client->set_tcp_nodelay(true);
    client->set_url_encode(false);
    client->set_connection_timeout(timeout);
    client->set_write_timeout(timeout);
    client->set_read_timeout(timeout);
    return client;
  }

  void give_back(const std::string& address, connection client) {
    const std::lock_guard lock(mutex_);
    // In front of the others: the newest is reused first, so that a surplus expires.
    idle_.emplace_hint(idle_.lower_bound(address), address,
                       idle{std::move(client), steady_clock::now()});
  }

 private:
  struct idle {
    connection client;
    steady_clock::time_point since;
  };

  std::mutex mutex_;
  std::multimap<std::string, idle> idle_;
};

/// Removes the headers that concern one connection only, or that cpp-httplib handles itself.
httplib::Headers end_to_end(httplib::Headers headers) {
  for (const char* name : {"Connection", "Keep-Alive", "Transfer-Encoding", "Content-Length",
                           "Content-Encoding", "Accept-Encoding", "Expect", "Range", "TE",
                           "Upgrade", "REMOTE_ADDR", "REMOTE_PORT", "LOCAL_ADDR", "LOCAL_PORT"}) {
    headers.erase(name);
  }
  return headers;
}

class router {
 public:
  router(lifering::cluster& cluster, const settings& given)
      : cluster_(cluster), busy_(given.busy), timeout_(given.timeout_ms) {}

  void serve(const Request& request, Response& response) {
    const std::string tenant = request.get_header_value("X-Tenant");
    const std::string session = request.get_header_value("X-Session");
    if (tenant.empty()) return reply(response, 400, "the header X-Tenant is missing");
    if (request.is_multipart_form_data()) return reply(response, 415, "multipart isn't forwarded");

    // Choosing and counting happen under one lock, or a burst would overshoot the bound.
    std::unique_lock lock(mutex_);
    const bool has_session = !session.empty() && session != "new";
    const auto targets = has_session ? home_of(session) : candidates(tenant);
    if (targets.empty() && has_session) return reply(response, 410, "the session has ended");
    if (targets.empty()) return reply(response, 503, "no instance is serving");
    for (const lifering::member& target : targets) {
      const auto counted = in_flight_.insert(target.name);
      lock.unlock();
      const outcome result = forward(target, request, response);
      lock.lock();
      in_flight_.erase(counted);
      if (result == outcome::done) return;
    }
  }

 private:
  enum class outcome { done, try_next };

  /// The instance that a session's id names. While it drains it owns no tenant, but is a member.
  std::vector<lifering::member> home_of(const std::string& session) const {
    const auto home = cluster_.find(session.substr(session.find('@') + 1));
    if (!home || home->service.empty()) return {};
    return {*home};
  }

  /// The instances to try, in order: the first one with room, then the tenant's first three.
  std::vector<lifering::member> candidates(const std::string& tenant) const {
    auto members = cluster_.owners(tenant, 3);
    const auto ring = cluster_.ring();
    // With few requests in flight, chance alone would exceed a share and move tenants about.
    const auto load = [this](const lifering::ring_node& node) -> std::uint64_t {
      const std::size_t count = in_flight_.count(node.name);
      return count < busy_ ? 0 : count;
    };
    const lifering::ring_node* picked = ring.pick(tenant, load, in_flight_.size(), 1250);
    if (picked == ring.owner(tenant)) return members;
    if (auto spill = cluster_.find(picked->name)) {
      std::erase_if(members, [&](const auto& each) { return each.name == spill->name; });
      members.insert(members.begin(), *std::move(spill));
    }
    return members;
  }

  /// Sets the response to the instance's answer, or to 502.
  outcome forward(const lifering::member& target, const Request& request, Response& response) {
    Request copy;
    copy.method = request.method;
    copy.path = request.target;
    copy.headers = end_to_end(request.headers);
    copy.body = request.body;
    auto connection = pool_.take(target.service, timeout_);
    auto answer = connection->send(copy);
    if (answer) {
      pool_.give_back(target.service, std::move(connection));
      response.status = answer->status;
      response.headers = end_to_end(answer->headers);
      if (request.method == "HEAD") {  // There is no body to take the length from.
        response.set_header("Content-Length", answer->get_header_value("Content-Length"));
      }
      response.body = std::move(answer->body);
      return outcome::done;
    }
    static_cast<void>(lifering::monitor(cluster_).suspect(target.name));
    reply(response, 502, "instance " + target.name + " doesn't answer");
    const bool is_unsent = answer.error() == httplib::Error::Connection ||
                           answer.error() == httplib::Error::ConnectionTimeout;
    const bool is_idempotent = request.method != "POST" && request.method != "PATCH";
    return is_unsent || is_idempotent ? outcome::try_next : outcome::done;
  }

  lifering::cluster& cluster_;
  unsigned busy_;
  std::chrono::milliseconds timeout_;
  connection_pool pool_;
  std::mutex mutex_;
  std::multiset<std::string> in_flight_;  ///< The instance's name, for each request in flight.
};

/// Blocks SIGTERM and SIGINT for this thread and for all that it starts from now on.
class stop_signals {
 public:
  stop_signals() {
    sigemptyset(&signals_);
    sigaddset(&signals_, SIGTERM);
    sigaddset(&signals_, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  }
  void wait() const {
    int number = 0;
    sigwait(&signals_, &number);
  }

 private:
  sigset_t signals_;
};

void report_lagging(const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    std::cerr << name << " has not confirmed the new ring\n";
  }
}

void run_instance(settings given) {
  const stop_signals stop;
  given.member.service = given.http.to_string();
  given.member.phase = lifering::member_phase::joining;  // Owns no tenant before ready().
  lifering::cluster cluster(given.member);
  cluster.start();
  instance service(cluster);
  const http_server server(given.http, std::bind_front(&instance::serve, &service));
  join_or_try_on(cluster, given.seeds);
  cluster.ready();
  report_lagging(cluster.agreed(agreement_timeout).value);
  std::cout << "ready" << std::endl;

  stop.wait();
  cluster.drain();
  report_lagging(cluster.agreed(agreement_timeout).value);
  std::cout << "drained" << std::endl;
  service.wait_for_sessions(steady_clock::now() + drain_timeout);
  static_cast<void>(cluster.leave());
}

void run_router(settings given) {
  const stop_signals stop;
  given.member.weight = *lifering::weight::from_thousandths(0);  // Sees the ring, owns nothing.
  lifering::cluster cluster(given.member);
  cluster.start();
  join_or_try_on(cluster, given.seeds);
  {
    router routes(cluster, given);
    const http_server server(given.http, std::bind_front(&router::serve, &routes));
    std::cout << "ready" << std::endl;
    stop.wait();
  }
  static_cast<void>(cluster.leave());
}

settings read_settings(const std::vector<std::string>& words) {
  settings result;
  result.member.cluster = "tenant_router";
  result.member.name = words[1];
  result.member.bind = words[2];
  const auto http = lifering::endpoint::parse(words[3]);
  if (!http || http->port == 0)
    throw std::runtime_error(words[3] + " is no IP:PORT with a port from 1");
  result.http = *http;
  for (std::size_t i = 4; i < words.size(); ++i) {
    const std::string& word = words[i];
    if (!word.starts_with("--")) {
      result.seeds.push_back(word);
      continue;
    }
    if (word != "--busy" && word != "--timeout")
      throw std::runtime_error(word + " is unknown; use --busy or --timeout");
    unsigned& number = word == "--busy" ? result.busy : result.timeout_ms;
    const std::string text = ++i < words.size() ? words[i] : "";
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
    if (error != std::errc{} || *end != '\0' || number == 0) {
      throw std::runtime_error(word + " takes a whole number from 1, not \"" + text + '"');
    }
  }
  return result;
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.size() < 4 || (words[0] != "instance" && words[0] != "router")) {
    std::cerr << usage;
    return 2;
  }
  try {
    (words[0] == "instance" ? run_instance : run_router)(read_settings(words));
  } catch (const std::exception& error) {
    std::cerr << "tenant_router: " << error.what() << '\n';
    return 2;
  }
}
