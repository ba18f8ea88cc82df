// The tenants' own port, on real sockets: its address, its allow list, and unresponsive peers.
#include <asio.hpp>
#include <atomic>
#include <future>
#include <lifering/cluster/keyring.hpp>
#include <lifering/cluster/monitor.hpp>
#include <lifering/detail/extension.hpp>
#include <lifering/tenants/testing.hpp>
#include <lifering/testing.hpp>
#include <list>
#include <thread>

#include "notebook.hpp"
#include "support/catch.hpp"
#include "support/own_host.hpp"

namespace lifering_test::ports {
namespace {

using namespace lifering;
using namespace std::chrono_literals;
using asio::ip::tcp;
using testing::eventually;

const request_options long_timeout{.timeout = 120s};

struct two_members {
  /// The first member holds all tenants, and later ones forward every request.
  tenants& add(tenants_options given = {}, options settings = {}) {
    settings.name = std::to_string(members.size());
    settings.cluster = "ports";
    settings.level = log_level::error;
    if (settings.bind == options().bind) settings.bind = "127.0.0.1:0";
    if (!members.empty()) {
      settings.seeds = {members.front().self().address.to_string()};
      settings.weight = 0;
    }
    given.lease = 500ms;
    settings.placement.segment_bits = 4;
    return notebooks.emplace_back(members.emplace_back(settings).start(), leases, states, make,
                                  given);
  }
  std::string port() const { return members.front().self().services.at("lifering.port.tenants"); }
  tcp::socket connect() {
    tcp::socket made(io);
    made.connect({asio::ip::make_address("127.0.0.1"), endpoint::parse(port())->port});
    return made;
  }

  asio::io_context io;
  tenant_factory make = make_tenant<notebook>;
  std::shared_ptr<lease_store> leases = std::make_shared<testing::memory_lease_store>();
  std::shared_ptr<state_store> states = std::make_shared<testing::memory_state_store>();
  std::list<cluster> members;
  std::list<tenants> notebooks;
};

bool is_eventually_closed(tcp::socket& connection) {
  connection.non_blocking(true);
  return eventually([&] {
    std::array<char, 512> bytes{};
    std::error_code error;
    connection.read_some(asio::buffer(bytes), error);
    return error && error != asio::error::would_block;
  });
}

TEST_CASE("the default port is the gossip port plus 2000, and a bind error identifies the option") {
  two_members all;
  all.add({}, {.bind = own_host() + ":7946"});
  CHECK(all.port() == own_host() + ":9946");
  cluster& member = all.members.front();
  CHECK_THROWS_WITH(tenants(member, all.leases, all.states, all.make, {.name = "second"}),
                    Catch::Matchers::ContainsSubstring("tenants_options::bind"));
  CHECK_THROWS_WITH(
      tenants(member, all.leases, all.states, all.make, {.bind = own_host() + ":0"}),
      Catch::Matchers::ContainsSubstring("each lifering::ownership and lifering::tenants"));
  const tenants second(member, all.leases, all.states, all.make,
                       {.bind = own_host() + ":0", .name = "second"});
  all.notebooks.clear();
  CHECK_FALSE(member.self().services.contains("lifering.port.tenants"));
}

TEST_CASE("large requests and responses are delivered, and a hung read delays no other tenant") {
  struct sleeper final : tenant {
    explicit sleeper(std::shared_future<void> given) : woken(std::move(given)) {}
    result<std::string> change(std::string_view) override { return ""; }
    result<std::string> read(std::string_view) const override {
      woken.wait();
      return "awake";
    }
    std::string encode() const override { return ""; }
    std::shared_future<void> woken;
  };
  two_members all;
  std::promise<void> alarm;
  all.make = [woken = alarm.get_future().share()](
                 const std::string& key, std::string_view stored) -> std::unique_ptr<tenant> {
    return key == "sleeper" ? std::make_unique<sleeper>(woken) : make_tenant<notebook>(key, stored);
  };
  const tenants_options large{
      .max_request_size = 8 << 20, .max_state_size = 8 << 20, .max_queue_size = 16 << 20};
  all.add(large);
  tenants& b = all.add(large);
  CHECK(b.change("sleeper", "", long_timeout));
  b.read("sleeper", "", long_timeout, [](const auto&) {});
  const std::string text(3 << 20, 'x');
  CHECK(b.change("acme", text, long_timeout));
  CHECK((b.read("acme", "", long_timeout).value() == text));
  alarm.set_value();
}

TEST_CASE("no change fails or is applied twice while the encryption key is rotated") {
  const auto keys = std::make_shared<keyring>();
  keys->add(std::string(64, '0'));
  two_members all;
  all.add({}, {.keys = keys});
  tenants& b = all.add({}, {.keys = keys});
  REQUIRE(b.read("acme", "", long_timeout));

  std::atomic<std::size_t> successes = 0, failures = 0;
  std::vector<std::jthread> clients;
  while (clients.size() < 4) {
    clients.emplace_back([&](const std::stop_token& stop) {
      while (!stop.stop_requested())
        ++(b.change("acme", "x", long_timeout) ? successes : failures);
    });
  }
  // This connection uses the old key too, so it shows when the holder closes such connections.
  const std::string greeting = "lifering-tenants\1\1" + std::string(16, 'r') + keys->ids().at(0);
  std::string frame(8, '\0');
  frame[0] = static_cast<char>(greeting.size());
  tcp::socket witness = all.connect();
  asio::write(witness, asio::buffer(frame += greeting));
  witness.wait(tcp::socket::wait_read);

  keys->add(std::string(64, '1'));
  keys->use(keys->ids().at(1));
  keys->remove(keys->ids().at(1));
  CHECK(is_eventually_closed(witness));
  CHECK(eventually([&, before = successes.load()] { return successes > before + 20; }));
  clients.clear();
  CHECK(failures == 0);
  CHECK(b.read("acme", "", long_timeout)->size() == successes);
}

TEST_CASE("the port enforces the allow list, and reports the address that it rejects") {
  two_members all;
  tenants& a = all.add({}, {.allow = {"10.0.0.0/8"}});
  tcp::socket connection = all.connect();
  CHECK(is_eventually_closed(connection));
  CHECK(eventually([&] {
    return a.status().error_message.starts_with("connections from 127.0.0.1 are rejected");
  }));
}

TEST_CASE("an unresponsive peer behind a proxy that accepts connections is redialed and reported",
          "[long]") {
  two_members all;
  tcp::acceptor proxy(all.io, {asio::ip::make_address("127.0.0.1"), 0});
  const std::string address = "127.0.0.1:" + std::to_string(proxy.local_endpoint().port());
  all.add({.advertise = address});
  all.add().read("acme", "", long_timeout, [](const auto&) {});
  tcp::socket first = proxy.accept();
  CHECK(is_eventually_closed(first));
  const tcp::socket second = proxy.accept();
  CHECK(eventually([&] {
    const component_report report =
        extension(all.members.back()).component_reports()["tenants store"];
    return report.degraded &&
           report.summary.starts_with("cannot reach the tenants port of member \"0\" at " +
                                      address + ": the peer is unresponsive");
  }));
}

}  // namespace
}  // namespace lifering_test::ports
