// Lookups with the system's configuration. system_resolver.sh runs this with its own files in /etc.
#include <algorithm>
#include <string>
#include <vector>

#include "net/dns/name_lookup.hpp"
#include "support/catch.hpp"
#include "support/name_server.hpp"

namespace lifering::net {
namespace {

TEST_CASE("The hosts file and the search domains apply, unless a server is given", "[.system]") {
  lifering_test::name_server server(53);
  server.add_v4("seeds.svc.test", "10.0.0.1");
  server.add_service("_lifering._udp.seeds.svc.test", 0, 0, 7001, "seeds.svc.test");
  server.add_service("_lifering._udp.seeds.svc.test", 1, 0, 7002, "in-hosts-file");
  using list = std::vector<std::string>;
  const auto found = [](const char* name, const std::optional<endpoint>& asked = {}) {
    name_lookup lookup(*seed::parse(name), asked, std::chrono::seconds(20));
    while (!lookup.advance(name_lookup::poll_milliseconds)) {
    }
    list all;
    for (const auto& address : lookup.addresses())
      all.push_back(address.to_string());
    std::ranges::sort(all);
    return all;
  };
  CHECK(found("in-hosts-file") == list{"10.9.9.9:7946", "[2001:db8::9]:7946"});
  CHECK(server.questions() == 0);
  CHECK(found("seeds") == list{"10.0.0.1:7946"});
  CHECK(found("seeds.svc.test.") == list{"10.0.0.1:7946"});
  CHECK(found("_lifering._udp.seeds") ==
        list{"10.0.0.1:7001", "10.9.9.9:7002", "[2001:db8::9]:7002"});
  CHECK(found("absent").empty());

  const auto given = endpoint::parse(server.address());
  CHECK(found("seeds.svc.test", given) == list{"10.0.0.1:7946"});
  for (const char* name : {"in-hosts-file", "seeds", "_lifering._udp.seeds"})
    CHECK(found(name, given).empty());
}

}  // namespace
}  // namespace lifering::net
