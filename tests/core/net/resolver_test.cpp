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
#include "support/assertions/catch.hpp"
#include "support/members/name_server.hpp"

namespace lifering::net {
namespace {

using namespace std::chrono_literals;
using lifering_test::name_server;
using test::run_until;
using texts = std::vector<std::string>;

struct seed_result {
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

/// A resolver that records its results.
struct recording_resolver {
  explicit recording_resolver(const name_server& server, int family = AF_UNSPEC,
                              base::duration timeout = 60s)
      : names(asio::make_strand(context), {endpoint::parse(server.address()), timeout, family},
              [this](const std::string& seed, std::vector<endpoint> found, std::error_code error) {
                results.push_back({seed, {}, error});
                for (const auto& address : found)
                  results.back().addresses.push_back(address.to_string());
              }) {}

  /// Resolves the seed, and returns the next result.
  seed_result resolve(const std::string& seed) {
    const auto before = results.size();
    names.resolve(seed);
    CHECK(results.size() == before);
    REQUIRE(run_until(context, [&] { return results.size() > before; }));
    CHECK(results[before].seed == seed);
    return results[before];
  }

  asio::io_context context;
  asio::executor_work_guard<asio::io_context::executor_type> work{context.get_executor()};
  std::vector<seed_result> results;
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

TEST_CASE("an IP address resolves without a DNS query or a thread", "[dns]") {
  name_server server;
  recording_resolver lookups(server);
  CHECK(lookups.resolve("10.0.0.1:80").addresses == texts{"10.0.0.1:80"});
  CHECK(lookups.resolve("[2001:db8::1]").addresses == texts{"[2001:db8::1]:7946"});
  CHECK(lookups.resolve("host:port").error == errc::invalid_seed);
  CHECK(server.query_count() == 0);
  CHECK(run_until(lookups.context, [] { return lookup_threads().empty(); }));
}

TEST_CASE(
    "a host name resolves to all its IPv4 and IPv6 addresses, deduplicated, with the seed's port",
    "[dns]") {
  name_server server;
  for (const char* address : {"10.0.0.2", "10.0.0.1", "10.0.0.2"})
    server.add_v4("many.test", address);
  server.add_v6("many.test", "2001:db8::1");
  const auto resolved = recording_resolver(server).resolve("many.test:80");
  CHECK(resolved.sorted() == texts{"10.0.0.1:80", "10.0.0.2:80", "[2001:db8::1]:80"});
  CHECK_FALSE(resolved.error);
}

TEST_CASE("an IPv4-only or IPv6-only member gets no addresses of the other family", "[dns]") {
  name_server server;
  server.add_v4("both.test", "10.0.0.1");
  server.add_v6("both.test", "2001:db8::1");
  server.add_v6("six.test", "2001:db8::1");
  recording_resolver four(server, AF_INET);
  CHECK(four.resolve("both.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(four.resolve("six.test").error == std::errc::address_family_not_supported);
  CHECK(four.resolve("[::1]:80").error == std::errc::address_family_not_supported);
  CHECK(recording_resolver(server, AF_INET6).resolve("both.test").addresses ==
        texts{"[2001:db8::1]:7946"});
}

TEST_CASE("if a name has more than max_addresses, repeated lookups eventually return all of them",
          "[dns]") {
  constexpr unsigned ports = 13, hosts = 20;
  static_assert(ports * hosts > name_lookup::max_addresses);
  name_server server;
  for (unsigned port = 1; port <= ports; ++port)
    server.add_service("shop.test", 0, 0, port, "many.test");
  for (unsigned i = 1; i <= hosts; ++i)
    server.add_v4("many.test", "10.0.0." + std::to_string(i));
  recording_resolver lookups(server);
  std::set<std::string> seen;
  for (int turn = 0; turn < 20 && seen.size() < ports * hosts; ++turn) {
    const auto found = lookups.resolve("srv:shop.test").addresses;
    CHECK(found.size() <= name_lookup::max_addresses);
    seen.insert(found.begin(), found.end());
  }
  CHECK(seen.size() == ports * hosts);
}

TEST_CASE(
    "an SRV name resolves to its targets' addresses and ports, ordered by priority and weight",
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
  const auto resolved = recording_resolver(server).resolve(service);
  CHECK(resolved.addresses == texts{"[2001:db8::2]:7002", "10.0.0.1:7001", "10.0.0.3:7003"});
  CHECK_FALSE(resolved.error);
}

TEST_CASE("an unknown name fails with host_not_found, and resolves once its record exists",
          "[dns]") {
  name_server server;
  recording_resolver lookups(server);
  CHECK(lookups.resolve("late.test").error == asio::error::host_not_found);
  CHECK(lookups.resolve("srv:late.test").error == asio::error::host_not_found);
  server.add_v4("late.test", "10.0.0.1");
  CHECK(lookups.resolve("late.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(lookups.resolve("srv:late.test").error == asio::error::host_not_found);
}

TEST_CASE("the targets of an SRV record are resolved again on each lookup", "[dns]") {
  name_server server;
  recording_resolver lookups(server);
  for (const std::string address : {"10.0.0.1", "10.0.0.2"}) {
    server.clear();
    server.add_service("shop.test", 0, 0, 7001, "a.test");
    server.add_v4("a.test", address);
    CHECK(lookups.resolve("srv:shop.test").addresses == texts{address + ":7001"});
  }
}

TEST_CASE("a name server that is down causes a temporary lookup failure", "[dns]") {
  const auto closed = endpoint::parse("127.0.0.1:1");
  name_lookup lookup(*seed::parse("srv:a.test"), {closed, 60s});
  lookup.begin();
  CHECK(lookup.wait(60s).value().error == asio::error::host_not_found_try_again);
}

TEST_CASE(
    "if the lookup of one SRV target hangs, the other targets are returned after a short wait",
    "[dns]") {
  name_server server;
  server.drop_unknown_names(true);
  server.add_service("shop.test", 0, 0, 7001, "silent.test");
  server.add_service("shop.test", 1, 0, 7002, "a.test");
  server.add_v4("a.test", "10.0.0.1");
  recording_resolver lookups(server);
  const auto begin = std::chrono::steady_clock::now();
  const auto resolved = lookups.resolve("srv:shop.test");
  CHECK(std::chrono::steady_clock::now() - begin >= name_lookup::time_for_more_hosts);
  CHECK(std::chrono::steady_clock::now() - begin < 5s);  // c-ares alone would wait for longer.
  CHECK(resolved.addresses == texts{"10.0.0.1:7002"});
  CHECK_FALSE(resolved.error);
}

TEST_CASE("a lookup that gets no response times out", "[dns]") {
  name_server server;
  server.drop_unknown_names(true);
  server.add_service("shop.test", 0, 0, 7001, "silent.test");
  recording_resolver lookups(server, AF_UNSPEC, 200ms);
  for (const char* seed : {"silent.test", "srv:silent.test", "srv:shop.test"})
    CHECK(lookups.resolve(seed).error == errc::timed_out);
  CHECK(lookups.names.waiting() == 0);
}

TEST_CASE("hanging lookups use one thread per name, and do not delay other lookups", "[dns]") {
  name_server server;
  server.drop_unknown_names(true);
  server.add_v4("good.test", "10.0.0.1");
  recording_resolver lookups(server);
  for (int i = 0; i < 50; ++i)
    lookups.names.resolve("silent" + std::to_string(i % 5) + ".test");
  CHECK(lookups.resolve("good.test").addresses == texts{"10.0.0.1:7946"});
  CHECK(lookups.names.waiting() == 5);
  std::vector<std::uint64_t> threads;
  REQUIRE(run_until(lookups.context, [&] { return (threads = lookup_threads()).size() == 5; }));
  CHECK((threads[0] >> (SIGTERM - 1) & 1) == 1);

  lookups.names.resolve("10.0.0.1");
  lookups.names.close();
  CHECK(run_until(lookups.context, [] { return lookup_threads().empty(); }));
  lookups.context.poll();
  CHECK(lookups.results.size() == 1);
}

}  // namespace
}  // namespace lifering::net
