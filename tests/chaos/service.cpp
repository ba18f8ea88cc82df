// The service that the operator runs. It is written as the guide says, and uses ownership, the
// cache, the balancer and the control address together, with encryption. Its settings come from the
// environment; see Pod in world.py. Those that are not set keep the library's defaults.
//
// A client connects to port 9000, sends one line, and gets "ok ..." or "error MESSAGE".
//
//   add TENANT      counts a request in the tenant's memory. The answer has the count, the holder,
//                   the fencing token, and two times between which the tenure was valid
//   stream TENANT   keeps a guard until the tenant has to go, for a minute at most
//   get ITEM        the item's version, from the cache
//   put ITEM        raises the version in the database, and removes the item from the cache
//   misbehave HOW   see `behaviour`
#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/cluster.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ownership/postgres.hpp>
#include <map>
#include <sstream>
#include <thread>

#include "database.hpp"
#include "join.hpp"
#include "stop_signals.hpp"

namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;
using std::chrono::steady_clock;
using counter = std::shared_ptr<std::atomic<long>>;

enum class behaviour { well, errors, handlers_fail, handlers_hang, hangs_at_exit };
std::atomic<behaviour> current_behaviour = behaviour::well;

/// What `acquire` and the loader do first.
void obey_behaviour() {
  if (current_behaviour == behaviour::handlers_fail) throw std::runtime_error("it misbehaves");
  while (current_behaviour == behaviour::handlers_hang)
    std::this_thread::sleep_for(100ms);
}

std::string setting(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

template <class Value>
void set_if_given(Value& option, const char* name) {
  if (!setting(name).empty()) option = Value(static_cast<unsigned>(std::stoul(setting(name))));
}

/// The monotonic clock, which all processes of the host share, in seconds.
std::string now() {
  return std::to_string(
      std::chrono::duration<double>(steady_clock::now().time_since_epoch()).count());
}

/// A TCP socket that carries one line in each direction.
class connection {
 public:
  explicit connection(int socket) : socket_(socket) {}
  connection(const connection&) = delete;
  ~connection() { ::close(socket_); }

  static sockaddr_in address_of(const std::string& ip) {
    sockaddr_in address{AF_INET, htons(9000), {}, {}};
    ::inet_pton(AF_INET, ip.c_str(), &address.sin_addr);
    return address;
  }

  /// Returns an empty text if there is no answer.
  static std::string ask(const std::string& ip, const std::string& line,
                         std::chrono::seconds wait) {
    const connection to(::socket(AF_INET, SOCK_STREAM, 0));
    const timeval to_connect{2, 0}, to_answer{wait.count(), 0};
    ::setsockopt(to.socket_, SOL_SOCKET, SO_SNDTIMEO, &to_connect, sizeof to_connect);
    ::setsockopt(to.socket_, SOL_SOCKET, SO_RCVTIMEO, &to_answer, sizeof to_answer);
    const sockaddr_in address = address_of(ip);
    if (::connect(to.socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0)
      return {};
    to.write(line);
    return to.read();
  }

  std::string read() const {
    std::string line(2000, '\0');
    line.resize(
        static_cast<std::size_t>(std::max(::recv(socket_, line.data(), line.size(), 0), 0L)));
    return line;
  }
  void write(const std::string& line) const {
    ::send(socket_, line.data(), line.size(), MSG_NOSIGNAL);
  }

 private:
  const int socket_;
};

lifering::options member_options() {
  lifering::options options{.name = setting("NAME"), .cluster = "shop"};
  options.advertise = options.service = setting("IP");
  options.seeds = {"shop"};
  options.zone = setting("ZONE");
  options.phase = lifering::member_phase::joining;
  options.keys = keys_from_environment();
  options.control = setting("CONTROL");
  set_if_given(options.weight, "WEIGHT");
  set_if_given(options.warm_up, "WARM_UP_MS");
  return options;
}

lifering::ownership_handlers handlers_for(const std::shared_ptr<database>& db) {
  const auto acquire = [db](const lifering::tenure& held) {
    obey_behaviour();
    const auto count = db->query(
        "INSERT INTO tenants VALUES ($1, $2, 0) ON CONFLICT (name) DO UPDATE SET token = $2 "
        "WHERE tenants.token <= $2 RETURNING count",
        {held.key(), std::to_string(held.fencing_token())});
    if (!count) throw std::runtime_error("a later holder has acquired the tenant");
    held.state() = std::make_shared<std::atomic<long>>(std::stol(*count));
  };
  const auto release = [db](const lifering::tenure& held) {
    db->query("UPDATE tenants SET count = $3 WHERE name = $1 AND token = $2 RETURNING name",
              {held.key(), std::to_string(held.fencing_token()),
               std::to_string(held.get<counter>()->load())});
  };
  const auto nothing = [](const lifering::tenure&) {};
  return {.acquire = acquire, .release = release, .pause = nothing, .resume = nothing};
}

lifering::cluster& started(lifering::cluster& member) {
  const member_end end(member);  // Its listener stays registered.
  member.start();
  return member;
}

class service {
 public:
  service()
      : cluster_(member_options()),
        tenants_(started(cluster_), lifering::postgres_lease_store(setting("DATABASE")),
                 handlers_for(db_), ownership_options()),
        caches_(cluster_, cache_options()),
        items_(caches_, "items", [this](const std::string& item) { return load(item); }) {}

  lifering::cluster& cluster() { return cluster_; }

  std::string answer(const std::string& line) try {
    std::string verb, key;
    int hops = 0;
    std::istringstream(line) >> verb >> key >> hops;
    if (verb == "misbehave") return misbehave(key);
    if (current_behaviour == behaviour::errors) return "error it misbehaves";
    if (verb == "get") return "ok " + items_.get(key).or_throw();
    if (verb != "put") return dispatch(verb, key, hops);
    const auto version = db_->query(
        "INSERT INTO items VALUES ($1, 1) ON CONFLICT (name) "
        "DO UPDATE SET version = items.version + 1 RETURNING version",
        {key});
    items_.remove(key).or_throw();
    return "ok " + version.value();
  } catch (const std::exception& error) {
    return std::string("error ") + error.what();
  }

 private:
  static lifering::ownership_options ownership_options() {
    lifering::ownership_options options;
    set_if_given(options.lease, "LEASE_MS");
    return options;
  }

  static lifering::cache_node_options cache_options() {
    lifering::cache_node_options options;
    set_if_given(options.replicas, "REPLICAS");
    set_if_given(options.lease, "CACHE_LEASE_MS");
    return options;
  }

  static std::string misbehave(const std::string& how) {
    static const std::map<std::string, behaviour> all{{"well", behaviour::well},
                                                      {"errors", behaviour::errors},
                                                      {"handlers-fail", behaviour::handlers_fail},
                                                      {"handlers-hang", behaviour::handlers_hang},
                                                      {"hangs-at-exit", behaviour::hangs_at_exit}};
    current_behaviour = all.at(how);
    return "ok";
  }

  std::string load(const std::string& item) {
    obey_behaviour();
    const auto version = db_->query("SELECT version FROM items WHERE name = $1", {item});
    if (item.starts_with("stable")) std::printf("loaded %s\n", item.c_str());
    return version.value_or("0");
  }

  std::string dispatch(const std::string& verb, const std::string& tenant, int hops) {
    const auto [guard, holder] = tenants_.enter(tenant).or_throw();
    if (holder) {
      if (hops == 4) return "error the request was forwarded too often";
      const std::string answer =
          connection::ask(holder->service, verb + ' ' + tenant + ' ' + std::to_string(hops + 1),
                          verb == "stream" ? 70s : 8s);
      return answer.empty() ? "error the holder " + holder->name + " has not answered" : answer;
    }
    if (verb == "stream") {
      const auto end = steady_clock::now() + 60s;
      while (!guard->stop_token().stop_requested() && steady_clock::now() < end)
        std::this_thread::sleep_for(50ms);
      return "ok";
    }
    balancer_.count(tenant, 20);
    const long count = ++*guard->get<counter>();
    const std::string before = now();
    if (!guard->valid()) return "error the tenant was lost";
    return "ok " + std::to_string(count) + ' ' + setting("NAME") + ' ' +
           std::to_string(guard->fencing_token()) + ' ' + before + ' ' + now();
  }

  const std::shared_ptr<database> db_ = std::make_shared<database>(setting("DATABASE"));
  lifering::cluster cluster_;
  lifering::ownership tenants_;
  lifering::balancer balancer_{cluster_};
  lifering::cache_node caches_;
  lifering::cache items_;
};

/// Each request has a thread, so one that forwards can't use up those that serve.
void serve(service& instance, std::atomic<int>& requests) {
  const int listener = ::socket(AF_INET, SOCK_STREAM, 0), on = 1;
  const sockaddr_in address = connection::address_of("0.0.0.0");
  ::setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (::bind(listener, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      ::listen(listener, 1000) != 0)
    std::abort();
  for (;;) {
    const int accepted = ::accept(listener, nullptr, nullptr);
    if (accepted < 0) continue;
    ++requests;
    std::thread([&, accepted] {
      const connection client(accepted);
      client.write(instance.answer(client.read()));
      --requests;
    }).detach();
  }
}

}  // namespace

int main() {
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  const stop_signals stop;
  service instance;
  std::atomic<int> requests = 0;
  std::thread([&] { serve(instance, requests); }).detach();
  instance.cluster().serve();

  stop.wait();
  while (current_behaviour == behaviour::hangs_at_exit)
    std::this_thread::sleep_for(1s);
  const auto left = instance.cluster().leave();
  std::printf("left: %s\n", to_string(left).c_str());
  // As a server that shuts down gracefully, it answers the requests that are on their way.
  std::this_thread::sleep_for(300ms);
  for (int waits = 0; waits < 100 && requests > 0; ++waits)
    std::this_thread::sleep_for(20ms);
  std::quick_exit(left ? 0 : 1);
}
