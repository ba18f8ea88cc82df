// Lookups with the system's configuration. in_namespaces.sh runs this with its own files in /etc.
#include <algorithm>
#include <string>
#include <vector>

#include "net/dns/name_lookup.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/name_server.hpp"

namespace lifering::net {
namespace {

TEST_CASE("the hosts file and the search domains apply, unless a name server is specified",
          "[.system]") {
  lifering_test::name_server server(53);
  server.add_v4("seeds.svc.test", "10.0.0.1");
  server.add_service("_lifering._udp.seeds.svc.test", 0, 0, 7001, "seeds.svc.test");
  server.add_service("_lifering._udp.seeds.svc.test", 1, 0, 7002, "in-hosts-file");
  // The search domain must not catch the target of a record.
  server.add_service("_lifering._udp.absolute.test", 0, 0, 7003, "node.test");
  server.add_v4("node.test", "10.0.0.2");
  server.add_v4("node.test.other.test", "10.6.6.6");
  server.add_service("_lifering._udp.absolute.test", 0, 0, 7004, "stale.test");
  server.add_v4("stale.test.other.test", "10.6.6.6");
  using list = std::vector<std::string>;
  const auto found = [](const char* name, const std::optional<endpoint>& server_address = {}) {
    name_lookup lookup(*seed::parse(name), {server_address});
    lookup.begin();
    const lookup_result result = lookup.wait(std::chrono::seconds(60)).value();
    list all;
    for (const auto& address : result.addresses)
      all.push_back(address.to_string());
    std::ranges::sort(all);
    return all;
  };
  CHECK(found("in-hosts-file") == list{"10.9.9.9:7946", "[2001:db8::9]:7946"});
  CHECK(server.query_count() == 0);
  CHECK(found("seeds") == list{"10.0.0.1:7946"});
  CHECK(found("seeds.svc.test.") == list{"10.0.0.1:7946"});
  CHECK(found("_lifering._udp.seeds") ==
        list{"10.0.0.1:7001", "10.9.9.9:7002", "[2001:db8::9]:7002"});
  CHECK(found("_lifering._udp.absolute.test.") == list{"10.0.0.2:7003"});
  CHECK(found("absent").empty());

  const auto explicit_server = endpoint::parse(server.address());
  CHECK(found("seeds.svc.test", explicit_server) == list{"10.0.0.1:7946"});
  for (const char* name : {"in-hosts-file", "seeds", "_lifering._udp.seeds"})
    CHECK(found(name, explicit_server).empty());
}

TEST_CASE(
    "a lookup that hangs in the system resolver blocks neither other lookups nor its destructor",
    "[.system]") {
  lifering_test::name_server server(53);
  server.drop_unknown_names(true);
  std::optional<name_lookup> hanging(std::in_place, *seed::parse("silent"), lookup_settings{});
  hanging->begin();
  name_lookup good(*seed::parse("in-hosts-file"), {});
  good.begin();
  CHECK(good.wait(std::chrono::seconds(60)).value().addresses.size() == 2);
  CHECK_FALSE(hanging->wait({}));
  const auto before = std::chrono::steady_clock::now();
  hanging.reset();
  // The resolver itself gives up after 30 s at the earliest.
  CHECK(std::chrono::steady_clock::now() - before < std::chrono::seconds(20));
}

}  // namespace
}  // namespace lifering::net
