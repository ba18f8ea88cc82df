// Seeds are resolved against a real name server on loopback.
#include "net/dns/resolver.hpp"

#include <algorithm>
#include <asio/error.hpp>
#include <asio/executor_work_guard.hpp>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <lifering/error.hpp>
#include <set>
#include <string>
#include <vector>

#include "net/dns/name_lookup.hpp"
#include "net/loop.hpp"
#include "support/catch.hpp"
#include "support/name_server.hpp"

namespace lifering::net {
namespace {

using namespace std::chrono_literals;
using lifering_test::name_server;
using test::run_until;
using texts = std::vector<std::string>;

struct seed_answer {
  std::string seed;
  texts addresses;
  std::error_code error;

  /// The order within one host depends on the routes of this machine.
  texts sorted() const {
    auto all = addresses;
    std::ranges::sort(all);
    return all;
  }
};

/// A resolver that records its answers.
struct asker {
  explicit asker(const name_server& server, int family = AF_UNSPEC, base::duration timeout = 60s)
      : names(asio::make_strand(context), {endpoint::parse(server.address()), timeout, family},
              [this](const std::string& seed, std::vector<endpoint> found, std::error_code error) {
                answers.push_back({seed, {}, error});
                for (const auto& address : found)
                  answers.back().addresses.push_back(address.to_string());
              }) {}

  /// Resolves the seed, and returns the next answer.
  seed_answer ask(const std::string& seed) {
    const auto before = answers.size();
    names.resolve(seed);
    CHECK(answers.size() == before);
    REQUIRE(run_until(context, [&] { return answers.size() > before; }));
    CHECK(answers[before].seed == seed);
    return answers[before];
  }

  asio::io_context context;
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};
  std::vector<seed_answer> answers;
  resolver names;
};

/// For each thread that looks up names, the signals that it blocks, as a bit mask.
std::vector<std::uint64_t> lookup_threads() {
  std::vector<std::uint64_t> masks;
  for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
    std::ifstream status(task.path() / "status");
    std::string line;
    if (!std::getline(status, line) || line != "Name:\tlifering-dns") continue;
    while (std::getline(status, line))
      if (line.starts_with("SigBlk:")) masks.push_back(std::stoull(line.substr(7), nullptr, 16));
  }
  return masks;
}

TEST_CASE("An address needs no name server and no thread", "[dns]") {
  name_server server;
  asker asks(server);
  CHECK(asks.ask("10.0.0.1:80").addresses == texts{"10.0.0.1:80"});
  CHECK(asks.ask("[2001:db8::1]").addresses == texts{"[2001:db8::1]:7946"});
  CHECK(asks.ask("host:port").error == errc::invalid_seed);
  CHECK(server.questions() == 0);
  CHECK(run_until(asks.context, [] { return lookup_threads().empty(); }));
}

TEST_CASE("A name gives all its addresses once, of both families, with the seed's port", "[dns]") {
  name_server server;
  for (const char* address : {"10.0.0.2", "10.0.0.1", "10.0.0.2"})
    server.add_v4("many.test", address);
  server.add_v6("many.test", "2001:db8::1");
  const auto answer = asker(server).ask("many.test:80");
  CHECK(answer.sorted() == texts{"10.0.0.1:80", "10.0.0.2:80", "[2001:db8::1]:80"});
  CHECK_FALSE(answer.error);
}

TEST_CASE("A member of one family is given no addresses of the other", "[dns]") {
  name_server server;
  server.add_v4("both.test", "10.0.0.1");
  server.add_v6("both.test", "2001:db8::1");
  server.add_v6("six.test", "2001:db8::1");
  asker four(server, AF_INET);
  CHECK(four.ask("both.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(four.ask("six.test").error == std::errc::address_family_not_supported);
  CHECK(four.ask("[::1]:80").error == std::errc::address_family_not_supported);
  CHECK(asker(server, AF_INET6).ask("both.test").addresses == texts{"[2001:db8::1]:7946"});
}

TEST_CASE("Of very many addresses each lookup takes the next ones, until all have come", "[dns]") {
  constexpr unsigned ports = 13, hosts = 20;
  static_assert(ports * hosts > name_lookup::max_addresses);
  name_server server;
  for (unsigned port = 1; port <= ports; ++port)
    server.add_service("shop.test", 0, 0, port, "many.test");
  for (unsigned i = 1; i <= hosts; ++i)
    server.add_v4("many.test", "10.0.0." + std::to_string(i));
  asker asks(server);
  std::set<std::string> seen;
  for (int turn = 0; turn < 20 && seen.size() < ports * hosts; ++turn) {
    const auto found = asks.ask("srv:shop.test").addresses;
    CHECK(found.size() <= name_lookup::max_addresses);
    seen.insert(found.begin(), found.end());
  }
  CHECK(seen.size() == ports * hosts);
}

TEST_CASE("A service is the addresses of its hosts with their ports, the preferred first",
          "[dns]") {
  name_server server;
  const std::string service = "_lifering._udp.shop.test";
  server.add_service(service, 20, 9, 7003, "c.test");
  server.add_service(service, 10, 1, 7001, "a.test");
  server.add_service(service, 10, 5, 7002, "b.test");
  server.add_service(service, 0, 0, 1, "");  // The service is not available there.
  server.add_service(service, 0, 0, 2, "absent.test");
  server.add_v4("a.test", "10.0.0.1");
  server.add_v6("b.test", "2001:db8::2");
  server.add_v4("c.test", "10.0.0.3");
  const auto answer = asker(server).ask(service);
  CHECK(answer.addresses == texts{"[2001:db8::2]:7002", "10.0.0.1:7001", "10.0.0.3:7003"});
  CHECK_FALSE(answer.error);
}

TEST_CASE("A name that the server doesn't know is not found, and is found once it does", "[dns]") {
  name_server server;
  asker asks(server);
  CHECK(asks.ask("late.test").error == asio::error::host_not_found);
  CHECK(asks.ask("srv:late.test").error == asio::error::host_not_found);
  server.add_v4("late.test", "10.0.0.1");
  CHECK(asks.ask("late.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(asks.ask("srv:late.test").error == asio::error::host_not_found);
}

TEST_CASE("The hosts of a service are looked up anew each time", "[dns]") {
  name_server server;
  asker asks(server);
  for (const std::string address : {"10.0.0.1", "10.0.0.2"}) {
    server.clear();
    server.add_service("shop.test", 0, 0, 7001, "a.test");
    server.add_v4("a.test", address);
    CHECK(asks.ask("srv:shop.test").addresses == texts{address + ":7001"});
  }
}

TEST_CASE("A server that is not running is a temporary failure", "[dns]") {
  const auto closed = endpoint::parse("127.0.0.1:1");
  name_lookup lookup(*seed::parse("srv:a.test"), {closed, 60s});
  lookup.begin();
  CHECK(lookup.wait(60s).value().error == asio::error::host_not_found_try_again);
}

TEST_CASE("A host of a service that gets no answer holds up none of the others", "[dns]") {
  name_server server;
  server.be_mute(true);
  server.add_service("shop.test", 0, 0, 7001, "silent.test");
  server.add_service("shop.test", 1, 0, 7002, "a.test");
  server.add_v4("a.test", "10.0.0.1");
  asker asks(server);
  const auto begin = std::chrono::steady_clock::now();
  const auto answer = asks.ask("srv:shop.test");
  CHECK(std::chrono::steady_clock::now() - begin >= name_lookup::time_for_more_hosts);
  CHECK(std::chrono::steady_clock::now() - begin < 5s);  // c-ares alone would wait for longer.
  CHECK(answer.addresses == texts{"10.0.0.1:7002"});
  CHECK_FALSE(answer.error);
}

TEST_CASE("A lookup without an answer ends at its timeout", "[dns]") {
  name_server server;
  server.be_mute(true);
  server.add_service("shop.test", 0, 0, 7001, "silent.test");
  asker asks(server, AF_UNSPEC, 200ms);
  for (const char* seed : {"silent.test", "srv:silent.test", "srv:shop.test"})
    CHECK(asks.ask(seed).error == errc::timed_out);
  CHECK(asks.names.waiting() == 0);
}

TEST_CASE("Names without an answer have one thread each, and don't keep a good one waiting",
          "[dns]") {
  name_server server;
  server.be_mute(true);
  server.add_v4("good.test", "10.0.0.1");
  asker asks(server);
  for (int i = 0; i < 50; ++i)
    asks.names.resolve("silent" + std::to_string(i % 5) + ".test");
  CHECK(asks.ask("good.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(asks.names.waiting() == 5);
  std::vector<std::uint64_t> threads;
  REQUIRE(run_until(asks.context, [&] { return (threads = lookup_threads()).size() == 5; }));
  CHECK((threads[0] >> (SIGTERM - 1) & 1) == 1);

  asks.names.resolve("10.0.0.1");
  asks.names.close();
  CHECK(run_until(asks.context, [] { return lookup_threads().empty(); }));
  asks.context.poll();
  CHECK(asks.answers.size() == 1);
}

}  // namespace
}  // namespace lifering::net
