// examples/services/tenant_router as processes, called over HTTP while its backends restart, die
// and freeze.
#include <httplib.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <map>
#include <memory>
#include <thread>

#include "support/catch.hpp"
#include "support/eventually.hpp"
#include "support/process.hpp"

namespace tenant_router_test {

using lifering_test::eventually;
using lifering_test::process;
using words = std::vector<std::string>;
constexpr std::chrono::seconds patience{60};

/// A router and the backends "1", "2" and so on, on a dedicated loopback address.
class deployment {
 public:
  deployment(int backends, words router_options) {
    launch("router", "0", std::move(router_options));
    for (int i = 1; i <= backends; ++i) {
      start(std::to_string(i));
    }
  }

  /// These tests expect each tenant at its owner by the hash, so the balancer must not act.
  void start(const std::string& name) {
    launch("instance", name, {host_ + ":17000", "--min-load", "1000000000"});
  }
  process& operator[](const std::string& name) { return *processes_.at(name); }

  void await(const std::string& name, const std::string& text) {
    const auto line =
        (*this)[name].wait_for_line([&](auto& each) { return each == text; }, patience);
    INFO((*this)[name].errors());
    REQUIRE(line);
  }

  httplib::Response send(const std::string& method, const std::string& tenant,
                         const std::string& session = "") const {
    httplib::Client client(host_, 18000);
    client.set_read_timeout(patience);
    httplib::Request request;
    request.method = method;
    request.path = "/";
    request.headers = {{"X-Tenant", tenant}, {"X-Session", session}};
    const auto response = client.send(request);
    return response ? *response : httplib::Response{};
  }

  /// The name of the backend that responded, or the status of a failure.
  std::string served_by(const std::string& method, const std::string& tenant,
                        const std::string& session = "") const {
    const auto response = send(method, tenant, session);
    return response.status == 200 ? response.get_header_value("X-Instance")
                                  : std::to_string(response.status);
  }

 private:
  void launch(const std::string& role, const std::string& name, words command) {
    command.insert(command.begin(),
                   {TENANT_ROUTER, role, name, host_ + ":1700" + name, host_ + ":1800" + name});
    processes_[name] = std::make_unique<process>(command);
    await(name, "ready");
  }

  std::string host_ = "127." + std::to_string(100 + (::getpid() >> 16)) + '.' +
                      std::to_string(::getpid() >> 8 & 255) + '.' +
                      std::to_string(::getpid() & 255);
  std::map<std::string, std::unique_ptr<process>> processes_;
};

TEST_CASE("a rolling restart behind tenant_router loses no request and moves no other tenant",
          "[examples]") {
  deployment service(5, {"--timeout", "60000"});
  for (const std::string name : {"1", "2", "3", "4", "5"}) {
    std::map<std::string, words> history;  // By tenant: the responses, without repetitions.
    std::atomic<int> rounds = 0;
    std::jthread load([&](const std::stop_token& stop) {
      for (; !stop.stop_requested(); ++rounds) {
        for (int i = 0; i < 30; ++i) {
          const std::string tenant = "tenant-" + std::to_string(i);
          const std::string backend =
              service.served_by("POST", tenant);  // Not retried once it is sent.
          words& backends = history[tenant];
          if (backends.empty() || backends.back() != backend) backends.push_back(backend);
        }
      }
    });
    const auto await_whole_round = [&] {
      const int end = rounds + 2;
      REQUIRE(eventually([&] { return rounds >= end; }));
    };
    await_whole_round();
    service[name].signal(SIGTERM);
    REQUIRE(service[name].wait(patience) == 0);
    await_whole_round();
    service.start(name);
    await_whole_round();
    load = {};

    int moved = 0;
    for (const auto& each : history) {
      const words& backends = each.second;
      CAPTURE(name, each.first, backends);
      moved += backends.front() == name ? 1 : 0;
      CHECK(backends.size() == (backends.front() == name ? 3 : 1));
      CHECK(backends.back() == backends.front());
      CHECK(backends[backends.size() / 2].size() == 1);  // A name, not a status.
    }
    CHECK(moved > 0);
  }
}

TEST_CASE("a draining backend keeps serving its sessions, and exits only after they end",
          "[examples]") {
  deployment service(2, {"--timeout", "60000"});
  const std::string owner = service.served_by("GET", "acme");
  CHECK(service.send("HEAD", "acme").get_header_value("Content-Length") == "7");
  const std::string session = service.send("GET", "acme", "new").get_header_value("X-Session");
  service[owner].signal(SIGTERM);
  service.await(owner, "drained");
  CHECK(service.served_by("GET", "acme") == (owner == "1" ? "2" : "1"));
  CHECK(service.served_by("GET", "acme", session) == owner);
  CHECK(service.served_by("DELETE", "acme", session) == owner);
  REQUIRE(service[owner].wait(patience) == 0);

  service.start(owner);
  CHECK(service.served_by("GET", "acme", "new") == owner);
  CHECK(service.served_by("GET", "acme", session) == "410");
}

TEST_CASE(
    "a tenant can't use another tenant's session, or prevent other tenants from opening sessions",
    "[examples]") {
  const deployment service(1, {"--timeout", "60000"});
  const std::string session = service.send("GET", "acme", "new").get_header_value("X-Session");
  CHECK(service.served_by("GET", "mallory", session) == "410");
  CHECK(service.served_by("DELETE", "mallory", session) == "410");
  CHECK(service.served_by("GET", "acme", session) == "1");

  int opened = 0;
  while (opened < 1000 && service.served_by("GET", "mallory", "new") == "1")
    ++opened;
  CHECK(opened >= 256);  // More if some have expired meanwhile.
  CHECK(opened < 1000);
  CHECK(service.served_by("GET", "acme", "new") == "1");
  CHECK(service.served_by("GET", "zenith", "new") == "1");
  CHECK(service.served_by("GET", std::string(257, 'x'), "new") == "400");
}

TEST_CASE("tenant_router fails over from a backend that is killed or frozen", "[examples]") {
  deployment service(2, {"--timeout", "3000"});
  const std::string owner = service.served_by("GET", "acme");
  const std::string other = owner == "1" ? "2" : "1";
  service[owner].signal(SIGSTOP);
  CHECK(service.served_by("GET", "acme") == other);
  service[owner].signal(SIGCONT);
  CHECK(eventually([&] { return service.served_by("GET", "acme") == owner; }));

  service[owner].signal(SIGKILL);
  service[owner].wait(patience);
  CHECK(service.served_by("POST", "acme") == other);
}

TEST_CASE("tenant_router sends requests to another backend if the owner has too many in flight",
          "[examples]") {
  deployment service(2, {"--timeout", "60000", "--busy", "2"});
  const std::string owner = service.served_by("GET", "acme");
  const std::string other = owner == "1" ? "2" : "1";
  service[owner].signal(SIGSTOP);  // Its requests stay in flight.
  std::atomic<int> spilled = 0;
  std::vector<std::jthread> requests;
  for (int i = 0; i < 12; ++i) {
    requests.emplace_back([&] { spilled += service.served_by("GET", "acme") == other ? 1 : 0; });
  }
  CHECK(eventually([&] { return spilled >= 4; }));  // 1.25 times half of 12 is 8, rounded up.
  service[owner].signal(SIGCONT);
}

TEST_CASE("tenant_router reports errors for unroutable requests and invalid arguments",
          "[examples]") {
  const deployment empty(0, {});
  CHECK(empty.served_by("GET", "") == "400");
  CHECK(empty.served_by("GET", "acme") == "503");

  const std::map<words, std::string> rows{
      {{"", "127.0.0.1:0", "127.0.0.1:1"}, "NAME is required"},
      {{"a", "127.0.0.1:0", "127.0.0.1:1", ""}, "invalid seed \"\""},
      {{"a", "127.0.0.1:0", "nonsense"}, "invalid HTTP address nonsense"},
      {{"a", "127.0.0.1:0", "192.0.2.1:80"}, "failed to listen on 192.0.2.1:80"},
      {{"a", "127.0.0.1:0", "127.0.0.1:1", "--busy"}, "--busy must be an integer"},
      {{"a", "127.0.0.1:0", "127.0.0.1:1", "--weight", "much"}, "--weight must be a number"},
      {{"a", "127.0.0.1:0", "127.0.0.1:1", "--control", "nowhere"}, "control"},
      {{"a", "127.0.0.1:0", "127.0.0.1:1", "--zones", "2"}, "unknown option --zones"},
  };
  for (const auto& row : rows) {
    words command{TENANT_ROUTER, "router"};
    command.insert(command.end(), row.first.begin(), row.first.end());
    process wrong(command);
    CHECK(wrong.wait(patience) == 2);
    INFO(wrong.errors());
    CHECK(wrong.errors().find(row.second) != std::string::npos);
  }
}

}  // namespace tenant_router_test
