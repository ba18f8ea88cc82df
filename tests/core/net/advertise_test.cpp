#include "net/advertise.hpp"

#include <initializer_list>
#include <string>
#include <vector>

#include "net/dns/seed.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/name_server.hpp"

namespace lifering::net {
namespace {

TEST_CASE("a wildcard, multicast or broadcast address is never advertised") {
  const auto* option = GENERATE("0.0.0.0:7946", "[::]:7946", "224.0.0.1:7946", "[ff02::1]:7946",
                                "255.255.255.255:7946");
  const endpoint address = *endpoint::parse(option);
  CHECK(best_advertised({&address, 1}) == nullptr);
}

TEST_CASE("a loopback address is advertised only if the host name has no other usable address") {
  const auto best_of = [](std::initializer_list<const char*> texts) {
    std::vector<endpoint> all;
    for (const auto* text : texts)
      all.push_back(*endpoint::parse(text, 80));
    const auto* best = best_advertised(all);
    return best != nullptr ? best->to_string() : "none";
  };
  CHECK(best_of({"127.0.1.1", "10.0.0.1", "10.0.0.2"}) == "10.0.0.1:80");
  CHECK(best_of({"0.0.0.0", "127.0.1.1"}) == "127.0.1.1:80");
  CHECK(best_of({"0.0.0.0"}) == "none");
}

TEST_CASE("a seed parses as an address or a host name, with an optional port") {
  const auto is_address = [](std::string_view text) {
    const auto found = seed::parse(text);
    return found && found->address ? found->address->to_string() : std::string("none");
  };
  CHECK(is_address("10.0.0.1") == "10.0.0.1:7946");
  CHECK(is_address("10.0.0.1:80") == "10.0.0.1:80");
  CHECK(is_address("[2001:db8::1]:80") == "[2001:db8::1]:80");
  CHECK(is_address("[2001:db8::1]") == "[2001:db8::1]:7946");
  CHECK(is_address("2001:db8::1") == "[2001:db8::1]:7946");
  CHECK(is_address("::ffff:10.0.0.1") == "10.0.0.1:7946");

  const auto is_name = [](std::string_view text) {
    const auto found = seed::parse(text);
    return found && !found->address ? found->host + " " + std::to_string(found->port)
                                    : std::string("none");
  };
  CHECK(is_name("seeds.example.org") == "seeds.example.org 7946");
  CHECK(is_name("seeds.example.org.:80") == "seeds.example.org. 80");
  CHECK(is_name("cache_1") == "cache_1 7946");
  CHECK(is_name("0a") == "0a 7946");
}

TEST_CASE("a malformed seed is rejected") {
  const auto* text =
      GENERATE("", ":", ":80", "host:", "host:0", "host:65536", "host:8o", "host:-1", "host: 80",
               "host:1:2", "[::1", "[host]:80", "[10.0.0.1]:80", "a b", "a/b", "-a", ".a", "1.2.3",
               "1.2.3.4.5", "256.1.1.1", "10.0.0.1:0", "0.0.0.0:7946", "[::]:7946", "224.0.0.1",
               "255.255.255.255:7946", "a..b", "h\xc3\xb6st");
  INFO(text);
  CHECK_FALSE(seed::parse(text));
}

TEST_CASE("a host name is limited to 253 bytes") {
  CHECK(seed::parse(std::string(253, 'a')));
  CHECK_FALSE(seed::parse(std::string(254, 'a')));
}

TEST_CASE("a seed is an SRV name if it has the srv: prefix or the form _service._protocol",
          "[dns]") {
  const auto service = [](std::string_view text) {
    const auto parsed = seed::parse(text);
    return parsed && parsed->is_service ? parsed->host : "";
  };
  CHECK(service("srv:_lifering._udp.example.com") == "_lifering._udp.example.com");
  CHECK(service("_lifering._udp.example.com") == "_lifering._udp.example.com");
  CHECK(service("srv:example.com") == "example.com");
  CHECK(service("example.com").empty());
  CHECK(service("_host.example.com").empty());
  CHECK_FALSE(seed::parse("srv:"));
  CHECK_FALSE(seed::parse("srv:a:80"));
  CHECK_FALSE(seed::parse("srv:10.0.0.1"));
}

TEST_CASE("the advertise option parses as an address or a host name, with an optional port",
          "[dns]") {
  const auto parsed = [](std::string_view text) -> std::string {
    const auto option = advertise_option::parse(text);
    if (!option) return "none";
    if (option->address) return option->address->to_string();
    return option->host + '|' + std::to_string(option->port);
  };
  CHECK(parsed("10.0.0.1:80") == "10.0.0.1:80");
  CHECK(parsed("10.0.0.1") == "10.0.0.1:0");
  CHECK(parsed("[::1]:80") == "[::1]:80");
  CHECK(parsed("node.test:80") == "node.test|80");
  CHECK(parsed("node.test") == "node.test|0");
  CHECK(parsed("srv:node.test") == "none");
  CHECK(parsed("node.test:") == "none");
  CHECK(parsed("") == "none");
  CHECK(parsed("1.2.3") == "none");
}

TEST_CASE(
    "an advertised host name resolves to its first unicast address in the socket's address family",
    "[dns]") {
  lifering_test::name_server server;
  server.add_v4("node.test", "0.0.0.0");
  server.add_v4("node.test", "224.0.0.1");
  server.add_v4("node.test", "10.0.0.7");
  server.add_v6("node.test", "2001:db8::7");
  server.add_v4("nowhere.test", "0.0.0.0");
  const auto names = endpoint::parse(server.address());
  endpoint out;
  const auto option = *advertise_option::parse("node.test:4000");
  REQUIRE_FALSE(resolve_advertised(option, *endpoint::parse("0.0.0.0:1"), names, out));
  CHECK(out.to_string() == "10.0.0.7:4000");
  REQUIRE_FALSE(resolve_advertised(option, *endpoint::parse("[::1]:1"), names, out));
  CHECK(out.to_string() == "[2001:db8::7]:4000");
  for (const auto* host : {"nowhere.test", "absent.test"}) {
    const auto found = resolve_advertised(*advertise_option::parse(host),
                                          *endpoint::parse("0.0.0.0:1"), names, out);
    REQUIRE(found);
    CHECK(found->code == errc::invalid_address);
    CHECK(found->text.find(host) != std::string::npos);
  }
}

}  // namespace
}  // namespace lifering::net
