// The server of `options::control`, through plain sockets.
#include <arpa/inet.h>
#include <sys/resource.h>

#include <fstream>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <list>

#include "base/system/descriptor.hpp"
#include "control/json.hpp"
#include "control/server/access.hpp"
#include "control/server/listening_socket.hpp"
#include "internal/host.hpp"
#include "support.hpp"
#include "support/assertions/sanitized.hpp"
#include "support/assertions/skipped.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/members/freezer.hpp"
#include "support/members/log_recorder.hpp"
#include "support/members/members.hpp"

namespace {

using namespace lifering_test;
using namespace std::chrono_literals;
namespace control = lifering::control;

// No other test process uses this loopback address.
const std::string control_host = any_port().substr(0, any_port().find(':'));
constexpr std::uint16_t control_port = 17947;
const std::string tcp_address = control_host + ':' + std::to_string(control_port);

lifering::options controlled(const std::string& address = tcp_address) {
  return {.name = "a",
          .cluster = "test",
          .bind = any_port(),
          .control = address,
          .level = lifering::log_level::off};
}

sockaddr_in v4_address(const std::string& host) {
  return {AF_INET, htons(control_port), {inet_addr(host.c_str())}, {}};
}

/// A connection on which these bytes have been sent.
class http_client {
 public:
  explicit http_client(const std::string& bytes) {
    const auto to = v4_address(control_host);
    const timeval patience{20, 0};  // Less than the server waits for idle connections.
    ::setsockopt(socket_.get(), SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    REQUIRE(::connect(socket_.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0);
    send(bytes);
  }

  void send(const std::string& bytes) {
    ::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  }

  /// Reads until that text has arrived. False if the connection closes or times out first.
  bool receives(const std::string& substring) {
    for (char buffer[4096]; received.find(substring) == received.npos;) {
      const auto size = ::recv(socket_.get(), buffer, sizeof buffer, 0);
      if (size < 0 && errno == EINTR) continue;  // The process was stopped for a moment.
      if (size <= 0) return false;
      received.append(buffer, static_cast<std::size_t>(size));
    }
    return true;
  }

  std::string received;

 private:
  lifering::base::descriptor socket_{::socket(AF_INET, SOCK_STREAM, 0)};
};

std::string http(const std::string& line, const std::string& headers = "Host: localhost") {
  return line + " HTTP/1.1\r\n" + headers + "\r\n\r\n";
}

/// Starts the member under the usual limit of 1024 descriptors, with which its server keeps 512
/// connections and 128 followers. Then raises the limit, to have room for the test's clients.
void start_with_usual_limits(lifering::cluster& member, rlim_t limit = 1024) {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = limit;
  ::setrlimit(RLIMIT_NOFILE, &files);
  member.serve();
  files.rlim_cur = files.rlim_max;
  ::setrlimit(RLIMIT_NOFILE, &files);
}

int status_for(const std::string& bytes) {
  http_client client(bytes);
  return client.receives("\r\n") ? std::stoi(client.received.substr(9)) : 0;
}

}  // namespace

TEST_CASE("100 concurrent clients each get their own response") {
  lifering::cluster member(controlled());
  member.serve();
  std::list<http_client> clients;
  for (int i = 0; i < 100; ++i)
    clients.emplace_back(http("GET /owner?key=%00%ff" + std::to_string(i)));
  for (int i = 0; auto& client : clients)
    REQUIRE(client.receives("\\u0000\ufffd" + std::to_string(i++) + R"(","owner":"a")"));
}

TEST_CASE("one connection serves every kind of request, one after the other") {
  lifering::cluster member(controlled());
  member.serve();
  http_client client("");
  const std::pair<const char*, const char*> rows[] = {
      {"GET /metrics", "Content-Type: text/plain"},
      {"GET /ring/table", "LRT1"},
      {"GET /ring/table?format=2", "unsupported ring table format"},
      {"HEAD /events", "Content-Type: text/event-stream"},
      {"GET /ready", R"({"ready":true})"},
      {"GET /owner?key=k", R"("owner":"a")"},
      {"GET /events?last=0", "retry: 1000\n\n"}};
  for (const auto& [line, substring] : rows) {
    INFO(line);
    client.send(http(line));
    REQUIRE(client.receives(substring));
  }
  client.received.clear();
  CHECK(client.receives(":\n\n"));  // The heartbeat of an idle stream.
}

TEST_CASE("the server rejects requests while 160 are in progress") {
  lifering::cluster member(controlled());
  const freezer frozen(start_serving(member));
  std::list<http_client> waiting;
  REQUIRE(eventually([&] {
    for (int i = 0; i < 20; ++i)
      waiting.emplace_back(http("POST /drain"));
    return status_for(http("GET /members")) == 503;
  }));
  CHECK(http_client(http("GET /members")).receives("requests (limit 160)"));
}

TEST_CASE("a POST is accepted even when the limit for read requests is reached") {
  lifering::cluster member(controlled());
  const freezer frozen(start_serving(member));
  std::list<http_client> waiting;
  REQUIRE(eventually([&] {
    for (int i = 0; i < 20; ++i)
      waiting.emplace_back(http("GET /status"));
    return status_for(http("GET /members")) == 503;
  }));
  CHECK(status_for(http("POST /log?level=off")) == 200);
}

TEST_CASE("idle, slow and streaming clients don't block a readiness probe") {
  lifering::cluster member(controlled());
  start_with_usual_limits(member);
  std::list<http_client> streams;
  std::list<http_client> stalled;
  for (int i = 0; i < 128; ++i)
    REQUIRE(streams.emplace_back(http("GET /events")).receives("alone"));
  CHECK(status_for(http("GET /events")) == 503);
  for (int i = 0; i < 200; ++i) {
    stalled.emplace_back("");
    stalled.emplace_back("GET /ready HTT");
    stalled.emplace_back(http("GET /ready", "Host: localhost\r\nContent-Length: 9"));
  }
  CHECK(status_for(http("GET /ready")) == 200);
  CHECK(status_for(http("POST /drain")) == 200);
  for (auto& stream : streams)
    REQUIRE(stream.receives("draining"));
  streams.clear();
  CHECK(eventually([] { return status_for(http("GET /events")) == 200; }));
}

TEST_CASE(
    "long polls of the ring table are limited in number, and survive a flood of connections") {
  std::optional<lifering::cluster> member(controlled());
  start_with_usual_limits(*member);
  const auto table = control::handler(*member)({"GET", "/ring/table"}).body;
  std::uint64_t tag = 0;
  for (const char byte : table.substr(4, 8))
    tag = tag << 8 | static_cast<unsigned char>(byte);
  const auto route = "GET /ring/table?changes&after=" + lifering::fingerprint_text(tag);
  CHECK(status_for(http(route + "&timeout_ms=1")) == 204);
  std::list<http_client> followers;
  for (int i = 0; i < 128; ++i)
    followers.emplace_back(http(route + "&timeout_ms=30000"));
  // The server has read those requests when it has responded to a later one and finished that
  // iteration of its loop.
  CHECK(status_for(http("GET /members")) == 200);
  CHECK(http_client(http(route)).receives("watching the ring table (limit 128)"));
  // The slot of a disconnected client is freed long before its 30-second timeout, at which point
  // all other long polls would expire too.
  followers.pop_front();
  CHECK(eventually([] { return status_for(http("HEAD /ring/table")) == 200; }));
  std::list<http_client> stalled;
  for (int i = 0; i < 600; ++i)
    stalled.emplace_back("GET /ready HTT");
  CHECK(status_for(http("GET /ready")) == 200);
  const bool stops = GENERATE(false, true);
  stops ? member.reset() : member->update({.service = "new-address"});
  for (auto& follower : followers)
    REQUIRE(follower.receives(stops ? "HTTP/1.1 503" : "new-address"));
}

TEST_CASE("clients that don't read their ring tables are disconnected", "[long]") {
  // The server must be full before it disconnects the first follower. With a sanitizer, a table of
  // this size can take longer than that to make and send.
  if (is_sanitized) return note_skipped("too slow with a sanitizer");
  auto options = controlled();
  options.placement.segment_bits = 22;  // More than the buffers of a connection hold.
  lifering::cluster member(options);
  start_with_usual_limits(member, 256);  // Leaves room for 32 followers.
  std::list<http_client> non_readers;
  REQUIRE(eventually([&] {
    // Several requests on a connection, so that the buffers fill up whatever their size is.
    const auto request = http("GET /ring/table");
    auto& client = non_readers.emplace_back(request + request + request + request);
    REQUIRE(client.receives("\r\n"));
    return client.received.starts_with("HTTP/1.1 503");
  }));
  CHECK(status_for(http("GET /ready")) == 200);
  CHECK(eventually([] { return status_for(http("HEAD /ring/table")) == 200; }));
}

TEST_CASE(
    "a loopback control address rejects cross-site and proxied requests to protected endpoints") {
  lifering::cluster member(controlled());
  member.serve();
  const std::string local = "Host: localhost:80\r\n";
  const std::string proxied = local + "X-Forwarded-For: 192.0.2.1";
  const std::pair<std::string, int> rows[] = {
      {http("GET /members", "Host: [::1]:80"), 200},
      {http("GET /members", "Host: localhost.example.com"), 403},
      {http("GET /members", "Host: 127.0.0.1.example.com"), 403},
      {http("GET /members", local + "Sec-Fetch-Site: cross-site"), 403},
      {http("GET /members", local + "Sec-Fetch-Site: same-site"), 403},
      {http("GET /", local + "Sec-Fetch-Site: cross-site"), 200},
      {http("POST /drain", local + "Origin: null"), 403},
      {http("GET /metrics", proxied), 200},
      {http("POST /uncordon", proxied), 403},
      {http("GET /ring", local + "Forwarded: for=192.0.2.1"), 403},
      {http("GET /drain"), 405},
      {http("POST /leave?name=b"), 400},
      {http("POST /drain?wait&timeout_ms=-1"), 400},
      {http("POST /drain", local + "Content-Length: 16384") + std::string(16384, 'x'), 400},
      {http("POST /drain", local + "Content-Length: 16385") + std::string(16385, 'x'), 413},
      {http("HEAD /ready"), 200},  // Nothing above has drained the member.
  };
  for (const auto& [bytes, status] : rows) {
    INFO(bytes.substr(0, 200));
    CHECK(status_for(bytes) == status);
  }
}

TEST_CASE(
    "if bearer tokens are configured, loopback clients must send one, and an accepted POST is "
    "logged") {
  log_recorder log;
  auto options = controlled();
  options.control_token = "token-for-changes";
  options.control_read_token = "token-for-reading";
  options.level = lifering::log_level::warning;
  options.log = log.sink();
  lifering::cluster member(options);
  member.serve();
  const std::string with = "Host: example.com\r\nAuthorization: ";
  const std::pair<std::string, int> rows[] = {
      {http("GET /members"), 401},
      {http("POST /leave"), 401},
      {http("GET /metrics"), 200},
      {http("GET /", with + "Basic OnRva2VuLWZvci1yZWFkaW5n"), 200},  // ":token-for-reading"
      {http("POST /leave", with + "Bearer token-for-reading"), 403},
      {http("POST /uncordon", with + "Bearer token-for-changes\r\nOrigin: null"), 403},
      {http("GET /ring", with + "bearer token-for-changes"), 200},
      {http("POST /log?level=off", with + "Bearer token-for-changes\r\nX-Real-IP: 192.0.2.1"), 200},
  };
  for (const auto& [bytes, status] : rows) {
    INFO(bytes);
    CHECK(status_for(bytes) == status);
  }
  for (const char* header : {"WWW-Authenticate: Basic", "Cache-Control: no-store",
                             "X-Content-Type-Options: nosniff", "X-Frame-Options: DENY"})
    CHECK(http_client(http("GET /")).receives(header));
  // A browser gets the sign-in form, and no challenge that would open its own dialog.
  const std::string browser = "Host: example.com\r\nUser-Agent: Mozilla/5.0\r\nAccept: */*";
  for (const char* text : {" 401 ", "WWW-Authenticate: Bearer", "text/html", "<form"})
    CHECK(http_client(http("GET /", browser)).receives(text));
  for (const char* text : {"WWW-Authenticate: Bearer", "missing control token"})
    CHECK(http_client(http("GET /members", browser)).receives(text));
  member.stop();
  CHECK(log.contains("Control request from 127."));
  CHECK(log.contains(R"(, forwarded for "192.0.2.1": POST /log?level=off)"));
  CHECK_FALSE(log.contains("/leave"));
  CHECK_FALSE(log.contains("token-for"));
}

TEST_CASE("a flood of wrong bearer tokens locks out neither operators nor readiness probes",
          "[long]") {
  auto options = controlled();
  options.control_token = "token-for-changes";
  std::optional<lifering::cluster> member(options);
  start_with_usual_limits(*member);
  const std::string with = "Host: localhost\r\nAuthorization: Bearer ";
  CHECK(http_client(http("GET /metrics")).receives("\nlifering_control_wrong_tokens_total 0\n"));
  const auto began = std::chrono::steady_clock::now();
  CHECK(status_for(http("GET /ring", with + "token-for-changeS")) == 401);
  CHECK(std::chrono::steady_clock::now() - began >= control::access_control::penalty_delay);
  CHECK(http_client(http("GET /metrics")).receives("\nlifering_control_wrong_tokens_total 1\n"));
  // The server reads this request before it has accepted the hundreds that push old ones out.
  http_client delayed(http("GET /ring", with + "token-for-changes"));
  CHECK(status_for(http("GET /ready")) == 200);
  std::list<http_client> guessers;
  for (int i = 0; i < 630; ++i)
    guessers.emplace_back(http("GET /ring", with + std::to_string(i)));
  CHECK(delayed.receives("HTTP/1.1 200"));
  CHECK(status_for(http("GET /ready")) == 200);
  CHECK(status_for(http("POST /drain", with + "token-for-changes")) == 200);
  member.reset();  // With rejections that are not yet due.
}

TEST_CASE("a member whose protocol makes no progress is not ready", "[long]") {
  lifering::cluster member(controlled());
  member.serve();
  const auto is_ready = [&] { return status_for(http("GET /ready")) == 200; };
  REQUIRE(eventually(is_ready));
  std::optional<freezer> frozen(member);
  // A check after the promised time can't be disturbed by a busy machine.
  std::this_thread::sleep_for(4200ms);
  CHECK(status_for(http("GET /ready")) == 503);
  CHECK(http_client(http("GET /ready")).receives("stuck"));
  frozen.reset();
  CHECK(eventually(is_ready));
}

TEST_CASE(
    "GET /ready returns 200 only while the member is serving and its components are available") {
  auto options = controlled("");
  options.quorum = 2;
  lifering::component store;
  lifering::cluster member(options);
  const lifering::host host(member, store, "store");
  const control::handler handle(member);
  const auto readiness = [&] { return handle({"GET", "/ready"}); };
  CHECK(readiness().status == 503);
  CHECK(handle({"GET", "/ring"}).status == 200);
  member.serve();
  CHECK_THAT(readiness().body, ContainsSubstring("waiting to start a cluster"));
  member.drain();
  CHECK(handle({"POST", "/uncordon"}).status == 409);  // It only undoes the drain.
  CHECK(handle({"POST", "/uncordon"}).status == 200);
  CHECK(readiness().status == 200);
  host.report(lifering::component_report{.available = false});
  CHECK(readiness().status == 503);
  host.report(lifering::component_report{true, lifering::member_phase::serving});
  CHECK(readiness().status == 200);
  const auto drain = [&] {
    return handle({"POST", "/drain", {{"wait", ""}, {"timeout_ms", "50"}}});
  };
  CHECK_THAT(drain().body, ContainsSubstring("data migration has not finished"));
  CHECK_THAT(handle({"GET", "/status"}).body, ContainsSubstring(R"("moving":["a"])"));
  host.report(lifering::component_report{true, lifering::member_phase::draining});
  CHECK(drain().status == 200);
  CHECK_THAT(handle({"GET", "/status"}).body, ContainsSubstring(R"("degraded":[])"));
  host.report({{.settled_in = lifering::member_phase::draining, .degraded = true}});
  CHECK(drain().status == 200);
  const auto status = handle({"GET", "/status"}).body;
  CHECK_THAT(status,
             ContainsSubstring(R"("rebalancing":[])"));  // For which `lifering drain NAME` waits.
  CHECK_THAT(status, ContainsSubstring("has a degraded component"));
  CHECK_THAT(readiness().body, ContainsSubstring("draining"));
  CHECK_THAT(handle({"GET", "/ring"}).body, ContainsSubstring(R"("a":[0.0,1.0])"));
  CHECK_THAT(handle({"GET", "/events"}).more(agent_patience),
             ContainsSubstring(R"(data: {"event":"ring",)"));
  member.serve();
  member.stop();
  CHECK(readiness().status == 503);
}

TEST_CASE("GET /why reports that a member is waiting for its quorum") {
  auto options = controlled("");
  options.quorum = 3;
  lifering::cluster member(options);
  const control::handler handle(member);
  member.serve();
  CHECK(eventually([&] {
    return handle({"GET", "/why", {{"target", "a"}}}).body.find("the quorum of 3") !=
           std::string::npos;
  }));
}

struct measured_component : lifering::component {
  explicit measured_component(std::function<void(std::vector<lifering::metric>&)> given)
      : add(std::move(given)) {}
  void add_metrics(std::vector<lifering::metric>& all) override { add(all); }
  std::function<void(std::vector<lifering::metric>&)> add;
};

TEST_CASE("the metrics of a component are served until it is detached") {
  const auto cache_called = [](const std::string& cache) {
    return measured_component([cache](auto& metrics) {
      metrics.push_back({"cache_hits", "Hits.", {{"cache", cache}}, true, 1234567});
      metrics.push_back({"cache_fill", "Used share.", {}, false, 0.25});
    });
  };
  measured_component first = cache_called("users");
  measured_component second = cache_called("a\"\xff");
  lifering::cluster member(controlled(""));
  const control::handler handle(member);
  lifering::host of_first(member, first);
  CHECK_THAT(handle({"GET", "/metrics"}).body,
             ContainsSubstring("# TYPE lifering_cache_fill gauge\nlifering_cache_fill 0.25\n"));
  CHECK_THAT(handle({"GET", "/services"}).body, ContainsSubstring(R"("labels":{"cache":"users"})"));
  const lifering::host of_second(member, second);
  CHECK_THAT(handle({"GET", "/metrics"}).body,
             ContainsSubstring("# TYPE lifering_cache_hits_total counter\n"
                               "lifering_cache_hits_total{cache=\"users\"} 1234567\n"
                               "lifering_cache_hits_total{cache=\"a\\\"%FF\"} 1234567\n"));
  of_first.stop();
  CHECK_THAT(handle({"GET", "/metrics"}).body, !ContainsSubstring("users"));
}

TEST_CASE("a component that hangs blocks /metrics, but no other route") {
  lifering::cluster member(controlled());
  std::promise<void> entered, released;
  const auto may_return = released.get_future().share();
  std::atomic<int> calls = 0;
  measured_component slow([&](auto& metrics) {
    if (++calls == 1) entered.set_value();
    may_return.wait();
    metrics.push_back({"slow", "Slow.", {}, false, 7});
  });
  const lifering::host host(start_serving(member), slow);
  std::list<http_client> scrapers;
  for (int i = 0; i < 200; ++i)
    scrapers.emplace_back(http("GET /metrics"));
  entered.get_future().wait();
  CHECK(status_for(http("GET /ready")) == 200);
  CHECK(status_for(http("GET /members")) == 200);
  released.set_value();
  for (http_client& each : scrapers)
    CHECK(each.receives("lifering_slow 7"));
}

TEST_CASE("destroying a member responds to pending requests with 503, and ends its event streams") {
  std::optional<lifering::cluster> member(controlled());
  member->serve();
  http_client stream(http("GET /events"));
  REQUIRE(stream.receives("alone"));
  const control::listening_socket unresponsive(control_host + ":17948");
  http_client join(http("POST /join?timeout_ms=600000&seed=" + control_host + ":17948"));
  int accepted = -1;
  REQUIRE(eventually(
      [&] { return (accepted = ::accept(unresponsive.socket(), nullptr, nullptr)) >= 0; }));
  const lifering::base::descriptor held(accepted);
  member.reset();
  CHECK(join.receives("HTTP/1.1 503"));
  CHECK(stream.receives("\r\n0\r\n\r\n"));
}

TEST_CASE("a member fails to start if its control address is in use, invalid or a regular file") {
  const scratch_directory directory;
  const auto error_for = [](const std::string& address) {
    return thrown_by([&] { lifering::cluster(controlled(address)).serve(); });
  };
  for (const auto& address : {directory / "a.sock", tcp_address}) {
    lifering::cluster holder(controlled(address));
    holder.serve();
    CHECK(error_for(address) == lifering::errc::address_in_use);
    CHECK(run_cli_at(address, {"owner", "key"}).out == "a\n");
    if (address == tcp_address) continue;
    const auto mode = std::filesystem::status(address).permissions();
    CHECK((mode & std::filesystem::perms::others_all) == std::filesystem::perms::none);
  }
  CHECK(std::filesystem::is_empty(directory.path));
  std::ofstream(directory / "file") << "data";
  for (const auto& address : {directory / "file", directory / std::string(108, 'x'), control_host})
    CHECK(error_for(address) == lifering::errc::invalid_option);
  CHECK(std::filesystem::file_size(directory / "file") == 4);
  CHECK(error_for(directory / "file/a.sock") == lifering::errc::invalid_address);
}

TEST_CASE("closing a Unix control socket doesn't delete a newer socket at the same 107-byte path") {
  const scratch_directory directory;
  const std::string path = (directory / "new/").append(107, 's').substr(0, 107);
  std::optional<control::listening_socket> first(path);

  std::filesystem::rename(path, directory / "moved");
  const control::listening_socket second(path);
  first.reset();
  CHECK(std::filesystem::is_socket(path));
}
