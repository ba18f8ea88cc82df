// Seeds and addresses: host names, SRV records, dead seeds, allowed networks.
#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cluster/facade_support.hpp"
#include "support/assertions/attempts.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/name_server.hpp"

using namespace lifering_test;
using lifering::cluster;
using lifering::errc;

namespace {

/// An address where TCP connections are neither accepted nor refused, and datagrams are dropped: a
/// listener whose queue is full, and a UDP socket that is never read.
class black_hole {
 public:
  black_hole() {
    tcp_ = open(SOCK_STREAM, 0);
    ::listen(tcp_, 0);
    sockaddr_in at{};
    socklen_t size = sizeof at;
    ::getsockname(tcp_, reinterpret_cast<sockaddr*>(&at), &size);
    port_ = ntohs(at.sin_port);
    udp_ = open(SOCK_DGRAM, port_);
    for (int& caller : callers_) {
      caller = ::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
      [[maybe_unused]] const int begun =
          ::connect(caller, reinterpret_cast<const sockaddr*>(&at), size);
    }
  }
  ~black_hole() {
    for (const int each : {tcp_, udp_, callers_[0], callers_[1], callers_[2]})
      ::close(each);
  }
  black_hole(const black_hole&) = delete;
  black_hole& operator=(const black_hole&) = delete;

  std::string address() const { return own_host() + ':' + std::to_string(port_); }

 private:
  static int open(int type, std::uint16_t port) {
    const int made = ::socket(AF_INET, type, 0);
    sockaddr_in at{};
    at.sin_family = AF_INET;
    at.sin_addr.s_addr = ::inet_addr(own_host().c_str());  // So the UDP port is free as well.
    at.sin_port = htons(port);
    if (::bind(made, reinterpret_cast<const sockaddr*>(&at), sizeof at) != 0) {
      throw std::runtime_error("failed to reserve a port for an unreachable seed");
    }
    return made;
  }

  int tcp_ = -1;
  int udp_ = -1;
  std::uint16_t port_ = 0;
  std::array<int, 3> callers_{-1, -1, -1};
};

}  // namespace

TEST_CASE("a join with thirty unreachable seeds and one live seed takes less than two seconds",
          "[cluster][addresses]") {
  cluster good(member_options("good"));
  good.serve();
  std::vector<std::unique_ptr<black_hole>> holes;
  std::vector<std::string> seeds;
  for (int i = 0; i < 30; ++i) {
    holes.push_back(std::make_unique<black_hole>());
    seeds.push_back(holes.back()->address());
  }
  seeds.push_back(seeds_of(good).front());
  lifering::options options;
  options.cluster = "test";
  options.bind = "127.0.0.1:0";
  options.placement = member_options("good").placement;
  options.level = lifering::log_level::off;
  int attempts = 0;
  const auto time_to_join = [&] {
    options.name = "joiner " + std::to_string(++attempts);
    cluster joiner(options);
    joiner.serve();
    const auto begin = std::chrono::steady_clock::now();
    CHECK(monitor(joiner).join(seeds, 20s));
    const auto took = std::chrono::steady_clock::now() - begin;
    CHECK(find_member(joiner, "good"));
    return took;
  };
  CHECK(best_time_is_below(2s, time_to_join));
}

TEST_CASE("a member joins through a seed that is given as a DNS SRV name", "[cluster][addresses]") {
  name_server names;
  cluster seed(member_options("seed"));
  seed.serve();
  names.add_v4("seed.test", "127.0.0.1");
  names.add_service("_lifering._udp.shop.test", 0, 0, monitor(seed).local_address().port,
                    "seed.test");
  const auto text =
      GENERATE(as<std::string>{}, "_lifering._udp.shop.test", "srv:_lifering._udp.shop.test");
  auto options = member_options("joiner");
  options.name_server = names.address();
  cluster joiner(options);
  joiner.serve();
  CHECK(monitor(joiner).join({text}));
  CHECK(monitor(joiner).wait_for(2, patience));
}

TEST_CASE("a seed name that doesn't resolve is looked up again until the member joins",
          "[cluster][addresses]") {
  name_server names;
  cluster seed(member_options("seed"));
  seed.serve();
  auto options = member_options("joiner");
  options.name_server = names.address();
  cluster joiner(options);
  joiner.serve();
  const auto port = std::to_string(monitor(seed).local_address().port);
  CHECK(monitor(joiner).join({"late.test:" + port}).error() == errc::no_seed_responded);
  names.add_v4("late.test", "127.0.0.1");
  CHECK(monitor(joiner).wait_for(2, patience));
}

TEST_CASE("an advertised host name is resolved to its address, and start() fails if it has none",
          "[cluster][addresses]") {
  name_server names;
  names.add_v4("node.test", "198.51.100.7");
  auto options = member_options("named");
  options.name_server = names.address();
  options.advertise = "node.test";
  options.bind = "0.0.0.0:0";
  options.allow = {"127.0.0.0/8", "198.51.100.0/24"};
  cluster named(options);
  named.serve();
  CHECK(named.self().address.to_string() ==
        "198.51.100.7:" + std::to_string(monitor(named).local_address().port));
  options.advertise = "absent.test:80";
  cluster nowhere(options);
  const auto found = start_problem(nowhere);
  REQUIRE(found);
  CHECK(found->code == errc::invalid_address);
  CHECK(found->text.find("absent.test") != std::string::npos);
}

TEST_CASE("a member joins once its advertised name no longer has a former address",
          "[cluster][addresses][long]") {
  name_server names;
  names.add_v4("node.test", "127.0.0.2");
  cluster seed(member_options("seed"));
  auto options = reserved_port_options("named");
  options.name_server = names.address();
  options.advertise = "node.test";
  options.seeds = seeds_of(start_serving(seed));
  cluster named(options);
  start_serving(named);
  REQUIRE(
      eventually([&] { return named.readiness().reason.find("rejected") != std::string::npos; }));
  names.clear();
  names.add_v4("node.test", own_host());
  CHECK(eventually([&] { return named.readiness() && seed.ring().size() == 2; }));
}

TEST_CASE("new members wait for a name that lists only ready pods, and say so",
          "[cluster][addresses]") {
  name_server names;
  auto options = reserved_port_options("a");
  options.name_server = names.address();
  options.seeds = {"pods.test"};
  cluster member(options);
  member.start().or_throw();
  CHECK_FALSE(member.owner("key"));
  for (const char* part : {"these seeds don't respond: pods.test (", "publishNotReadyAddresses"})
    CHECK_THAT(member.readiness().reason, Catch::Matchers::ContainsSubstring(part));
}

TEST_CASE("a member neither accepts traffic from nor connects to an address outside options::allow",
          "[cluster][addresses]") {
  auto options = member_options("closed");
  options.allow = {"10.0.0.0/8", "127.0.0.2"};
  cluster closed(options);
  closed.serve();
  cluster outside(member_options("outside"));
  outside.serve();
  CHECK(monitor(outside).join(seeds_of(closed), 1s).error() == errc::no_seed_responded);
  CHECK(eventually([&] { return stat(closed, "dropped", "not_allowed") > 0; }));
  CHECK(closed.members().size() == 1);
  CHECK(stat(closed, "streams_accepted") == 0);

  // Nor are connections opened to an address outside of them.
  CHECK(monitor(closed).join(seeds_of(outside), 1s).error() == errc::no_seed_responded);
  CHECK(outside.members().size() == 1);
  CHECK(stat(outside, "streams_accepted") == 0);

  auto inside_options = member_options("inside");
  inside_options.bind = "127.0.0.2:0";
  cluster inside(inside_options);
  inside.serve();
  CHECK(monitor(inside).join(seeds_of(closed)));
  CHECK(monitor(closed).wait_for(2, patience));
  // Only a stream that comes from the bound address gets as far as this rejection.
  CHECK(messenger(inside).send_reliably("closed", "hello").error() == errc::not_listening);
}

TEST_CASE("a member outside options::allow is not admitted even through an allowed peer",
          "[cluster][addresses]") {
  auto options = member_options("closed");
  options.allow = {"127.0.0.1"};
  cluster closed(options);
  closed.serve();
  cluster friendly(member_options("friendly"));
  friendly.serve();
  auto far_options = member_options("far");
  far_options.bind = "127.0.0.3:0";
  cluster far(far_options);
  far.serve();
  REQUIRE(monitor(far).join(seeds_of(friendly)));
  REQUIRE(monitor(friendly).wait_for(2, patience));
  REQUIRE(monitor(closed).join(seeds_of(friendly)));
  CHECK(monitor(closed).wait_for(2, patience));
  CHECK(eventually([&] { return stat(closed, "dropped", "not_allowed") > 0; }));
  CHECK_FALSE(find_member(closed, "far"));
}
