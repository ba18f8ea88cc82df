// Clients that are not members: GET /ring/table, ring_client, and the client in Python.
#include <netinet/in.h>
#include <sys/socket.h>

#include <atomic>
#include <fstream>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <lifering/cluster/routing.hpp>
#include <lifering/ring/hash.hpp>
#include <lifering/ring_client.hpp>
#include <lifering/testing.hpp>
#include <mutex>
#include <sstream>
#include <utility>

#include "base/system/descriptor.hpp"
#include "client/table.hpp"
#include "control/json.hpp"
#include "control/server/listening_socket.hpp"
#include "control/support.hpp"
#include "control/table_feed.hpp"
#include "internal/segments.hpp"
#include "support/assertions/attempts.hpp"
#include "support/assertions/thrown_by.hpp"
#include "support/inspection/held.hpp"
#include "support/inspection/hex.hpp"

namespace {

using namespace lifering_test;
using namespace std::chrono_literals;
using lifering::client_detail::parse_table;

const std::string read_token = "token-for-reading";

/// The control address of the member with that name, which is one letter.
std::string control_of(char name) {
  return any_port().substr(0, any_port().find(':')) + ':' + std::to_string(18000 + name);
}

/// Members on a network in memory, each with a control address on loopback.
struct served_cluster {
  lifering::options options(char name) {
    auto given = network.options({name});
    given.service = std::string{name} + ":80";
    given.control = control_of(name);
    given.control_read_token = read_token;
    given.level = lifering::log_level::off;
    return given;
  }

  lifering::cluster& start(const lifering::options& given) {
    auto& member = members.try_emplace(given.name[0], given).first->second;
    member.serve();
    return member;
  }

  /// Also waits until each member has heard from all others since the last join. A member misses a
  /// peer in a partition only if it has heard from that peer, and no newcomer has replaced it.
  void await_rings_of(std::size_t size) {
    REQUIRE(eventually([&] {
      return std::ranges::all_of(members, [&](auto& m) { return m.second.ring().size() == size; });
    }));
    for (auto& [name, member] : members)
      REQUIRE(member.await_agreement(agent_patience));
  }

  lifering::testing::network network;
  std::map<char, lifering::cluster> members;
};

lifering::ring_client_options following(std::string_view names) {
  lifering::ring_client_options given{.token = read_token, .heartbeat = 200ms, .timeout = 30s};
  for (const char name : names)
    given.members.push_back(control_of(name));
  return given;
}

/// The section of the specification that has the test vectors.
std::string test_vectors() {
  std::ostringstream file;
  file << std::ifstream(LIFERING_EXAMPLES "/../lib/protocols.md").rdbuf();
  const std::string page = file.str();
  const auto begin = page.find("\n### Test vectors\n");
  REQUIRE(begin != std::string::npos);
  return page.substr(begin, page.find("\n#", begin + 1) - begin);
}

/// The specification's test vector.
std::string specified_table() {
  std::istringstream page(test_vectors());
  std::string table;
  for (std::string line; std::getline(page, line);) {
    if ((table.empty() && !line.starts_with("4c525431")) || line.find(" # ") == line.npos) continue;
    table += bytes_from_hex(line.substr(0, line.find('#')));
  }
  REQUIRE(!table.empty());
  return table;
}

std::string with_right_checksum(std::string table) {
  table.resize(table.size() - 4);
  const auto checksum = lifering::crc32(table);
  for (const int shift : {24, 16, 8, 0})
    table += static_cast<char>(checksum >> shift);
  return table;
}

/// A server that responds to every request with the bytes that it was last given.
class scripted_server {
 public:
  /// `listening` is a non-blocking socket, and must outlive the server.
  explicit scripted_server(int listening) : listening_(listening) {}

  void respond_with(const std::string& bytes) { respond_in_turn({bytes}); }

  void respond_in_turn(std::vector<std::string> responses) {
    const std::lock_guard lock(mutex_);
    responses_ = std::move(responses);
    requests_.clear();
    response_count_ = 0;
  }

  /// The requests since the responses were last set.
  std::vector<std::string> requests() {
    const std::lock_guard lock(mutex_);
    return requests_;
  }

  /// Waits until the client has processed this many responses, which its next request shows.
  bool await_processed(std::size_t responses = 1) const {
    return eventually([&] { return response_count_ > responses; });
  }

 private:
  void serve(const std::stop_token& stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(2ms)) {
      const int accepted = ::accept4(listening_, nullptr, nullptr, SOCK_CLOEXEC);
      if (accepted < 0) continue;
      const lifering::base::descriptor client(accepted);
      char request[4096] = {};
      ::recv(client.get(), request, sizeof request - 1, 0);
      const std::lock_guard lock(mutex_);
      requests_.emplace_back(request);
      const std::string& bytes = responses_[response_count_ % responses_.size()];
      ::send(client.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
      ++response_count_;
    }
  }

  const int listening_;
  std::mutex mutex_;
  std::vector<std::string> responses_{""};
  std::vector<std::string> requests_;
  std::atomic<std::size_t> response_count_ = 0;
  std::jthread thread_{[this](const std::stop_token& stop) { serve(stop); }};
};

const std::string status_200 = "HTTP/1.1 200 OK\r\n\r\n";

/// A response with a table of two segments, whose members have these one-letter names. Its tag and
/// its ring checksum are both `id`.
std::string table_response(char id, bool is_minority, const std::string& names) {
  const std::string number = std::string(7, 0) + id;
  std::string bytes = "LRT1" + number + number;
  bytes += {static_cast<char>(is_minority), 1, 0, static_cast<char>(names.size())};
  for (const char name : names)
    bytes += {1, name, 0, 0, 0};
  return status_200 + with_right_checksum(bytes + std::string(4 + 2 + 4, 0));
}

}  // namespace

TEST_CASE("the client's lookups match the specification's test vectors") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  server.respond_with(status_200 + specified_table());
  const lifering::ring_client client({.members = {directory / "s"}});
  REQUIRE(client.wait_for_table(agent_patience));
  const auto table = client.ring();
  CHECK(table.members()[0].address == "10.0.0.1:7946");
  CHECK(table.members()[1].services.at("db") == "b:5432");
  CHECK(table.owner("") == nullptr);
  CHECK(table.route("", 1) == nullptr);

  std::istringstream page(test_vectors());
  int rows = 0;
  for (std::string line; std::getline(page, line);) {
    if (std::ranges::count(line, '|') != 8 || !line.starts_with("| `")) continue;
    std::erase_if(line, [](char c) { return c == '|' || c == '`'; });
    std::string key, owner, second;
    std::uint32_t crc = 0, token = 0, of_18 = 0, of_2 = 0;
    std::istringstream(line) >> key >> std::hex >> crc >> token >> std::dec >> of_18 >> of_2 >>
        owner >> second;
    INFO(line);
    CHECK(crc == lifering::crc32(key));
    CHECK(token == lifering::hash_ring(lifering::placement_options::slots()).view().token(key));
    CHECK((of_18 == token >> 14 && of_2 == token >> 30));
    CHECK(table.owner(key)->name == owner);
    CHECK(table.route(key, 1)->name == second);
    CHECK(table.route(key, 2)->name == owner);
    ++rows;
  }
  CHECK(rows >= 4);
}

TEST_CASE("every truncated or corrupt table is rejected") {
  const std::string good = specified_table();
  REQUIRE(parse_table(good));
  for (std::size_t i = 0; i < good.size(); ++i) {
    auto damaged = good;
    damaged[i] ^= 0x10;
    REQUIRE_FALSE(parse_table(damaged));
    REQUIRE_FALSE(parse_table(good.substr(0, i)));
    if (i >= 4) REQUIRE_FALSE(parse_table(with_right_checksum(good.substr(0, i))));
  }
  CHECK_FALSE(parse_table(with_right_checksum(good + 'x')));

  // Each row sets one byte, counted from the start or from the end, and repairs the checksum.
  const std::tuple<int, char, const char*> rows[] = {{3, '2', "LRT1"},
                                                     {20, 2, "flags"},
                                                     {21, 0, "out of range"},
                                                     {21, 23, "out of range"},
                                                     {21, 22, "unexpected end of data"},
                                                     {25, 'b', "not sorted"},
                                                     {-5, 4, "owned by"},
                                                     {-9, 0, "shared by"},
                                                     {-9, 4, "shared by"},
                                                     {-13, 1, "fewer than two"},
                                                     {-15, 4, "does not exist"}};
  for (const auto& [at, value, message] : rows) {
    auto bytes = good;
    *((at < 0 ? bytes.end() : bytes.begin()) + at) = value;
    CHECK_THAT(parse_table(with_right_checksum(bytes)).message(), ContainsSubstring(message));
  }
}

TEST_CASE("a client keeps its table when the responses are malformed", "[long]") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  server.respond_with(status_200 + specified_table());
  const lifering::ring_client client({.members = {directory / "s"}, .timeout = 60s});
  REQUIRE(client.wait_for_table(agent_patience));
  for (const std::string& bytes :
       {std::string(), std::string("HTTP/1.\r\n\r\n"), std::string("SSH-2.0\r\n\r\n"), status_200,
        status_200 + specified_table().substr(0, 60), status_200 + "<html>"}) {
    server.respond_with(bytes);
    REQUIRE(server.await_processed());
    CHECK(client.last_error().error() == lifering::errc::not_a_member);
    CHECK(client.ring().fingerprint() == 0x0123456789abcdef);
  }
}

TEST_CASE("a client reads a table that a proxy has split into chunks") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  std::string response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
  for (const char byte : specified_table())
    response += std::string("1\r\n") + byte + "\r\n";
  server.respond_with(response + "0\r\n\r\n");
  const lifering::ring_client client({.members = {directory / "s"}, .timeout = 60s});
  REQUIRE(client.wait_for_table(agent_patience));
  CHECK(client.ring().fingerprint() == 0x0123456789abcdef);
}

TEST_CASE("a client doesn't long-poll an address that has not responded yet", "[long]") {
  const scratch_directory directory;
  const lifering::control::listening_socket first(directory / "s");
  const lifering::control::listening_socket proxy(directory / "t");
  scripted_server server(first.socket());
  server.respond_with(status_200 + specified_table());
  const lifering::ring_client client(
      {.members = {directory / "s", directory / "t"}, .timeout = 60s});
  REQUIRE(client.wait_for_table(agent_patience));
  server.respond_with("");
  int accepted = -1;
  REQUIRE(eventually([&] { return (accepted = ::accept(proxy.socket(), nullptr, nullptr)) >= 0; }));
  const lifering::base::descriptor held(accepted);
  std::string request(1000, '\0');
  REQUIRE(::recv(accepted, request.data(), request.size(), 0) > 0);
  CHECK_THAT(request, ContainsSubstring("&timeout_ms=0&"));
}

TEST_CASE(
    "a client sends the tag of the last table that it received, and long-polls only if it uses "
    "that table") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  const std::string typed =
      "HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream; cluster=c%20\r\n\r\n";
  server.respond_in_turn({table_response(1, true, "a"),
                          typed + table_response(2, false, "ab").substr(status_200.size()),
                          "HTTP/1.1 204 No Content\r\n\r\n", table_response(3, true, "a"),
                          table_response(2, false, "ab")});
  const lifering::ring_client client({.members = {directory / "s"},
                                      .token = "t",
                                      .ring = "d b",
                                      .heartbeat = 700ms,
                                      .timeout = 60s});
  REQUIRE(server.await_processed(5));
  const auto request = [](char tag, const std::string& wait, const std::string& cluster) {
    return "GET /ring/table?format=1&after=" + std::string(15, '0') + tag + "&timeout_ms=" + wait +
           "&ring=d%20b&cluster=" + cluster +
           " HTTP/1.1\r\nHost: localhost\r\nUser-Agent: lifering\r\nAccept: */*\r\n"
           "Authorization: Bearer t\r\nConnection: close\r\n\r\n";
  };
  auto sent = server.requests();
  sent.resize(6);
  CHECK(sent == std::vector{request('0', "0", ""), request('1', "0", ""),
                            request('2', "700", "c%20"), request('2', "700", "c%20"),
                            request('3', "0", "c%20"), request('2', "700", "c%20")});
  CHECK(client.last_error());
}

TEST_CASE(
    "after receiving 16 minority tables in a row, a client uses the table with the most members") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  std::vector<std::string> responses(16, table_response(1, true, "a"));
  responses[2] = table_response(2, true, "de");
  responses[3] = table_response(3, true, "bc");
  responses[4] = table_response(4, true, "fg");
  server.respond_in_turn(responses);
  std::atomic<std::size_t> requests_at_first_table = 0;
  const auto note = [&](auto&) { requests_at_first_table = server.requests().size(); };
  const lifering::ring_client client(
      {.members = {directory / "s"}, .timeout = 60s, .on_change = note});
  REQUIRE(eventually([&] { return requests_at_first_table > 0; }));
  CHECK(requests_at_first_table == 16);
  CHECK(client.ring().fingerprint() == 3);
}

TEST_CASE("a client of a lone member alternates between a long poll and one other request") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  server.respond_with(table_response(1, true, "a"));
  const lifering::ring_client client({.members = {directory / "s"}, .timeout = 60s});
  REQUIRE(server.await_processed(18));  // The first search takes 16 requests.
  CHECK_THAT(server.requests()[16], ContainsSubstring("&timeout_ms=5000&"));
  CHECK_THAT(server.requests()[18], ContainsSubstring("&timeout_ms=5000&"));
}

TEST_CASE("lost hosts don't delay a minority's changes, and are used again when they return") {
  const scratch_directory directory;
  const lifering::control::listening_socket survivor(directory / "s"), lost(directory / "t"),
      returning(directory / "u");
  scripted_server server(survivor.socket());
  char id = 1;
  server.respond_with(table_response(id, true, "ab"));
  const lifering::ring_client client(
      {.members = {directory / "s", directory / "t", directory / "u"}, .timeout = 1s});
  const auto has_latest = [&] {
    return client.ring().fingerprint() == static_cast<std::uint64_t>(id);
  };
  REQUIRE(eventually(has_latest));
  CHECK(best_time_is_below(1900ms, [&] {  // Waiting for both lost hosts would take 2 s.
    const auto began = std::chrono::steady_clock::now();
    server.respond_with(table_response(++id, true, "a"));
    REQUIRE(eventually(has_latest));
    return std::chrono::steady_clock::now() - began;
  }));
  scripted_server majority(returning.socket());
  majority.respond_with(table_response(++id, false, "cde"));
  CHECK(eventually(has_latest));
}

TEST_CASE("each kind of bad response has a specific error, which the next table clears") {
  using lifering::errc;
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  const std::size_t largest = 16 << 20;
  const std::tuple<std::string, errc, std::string> rows[] = {
      {"HTTP/1.1 204 X\r\n\r\n", errc::invalid_option, "HTTP status 204 "},
      {"HTTP/1.1 499 X\r\n\r\none\ntwo", errc::invalid_option, "HTTP status 499 one"},
      {"HTTP/1.1 500 X\r\n\r\n" + std::string(301, 'x'), errc::busy,
       "HTTP status 500 " + std::string(300, 'x')},
      {status_200 + std::string(largest, 'x'), errc::not_a_member,
       R"(invalid ring table: missing magic number "LRT1")"},
      {status_200 + std::string(largest + 1, 'x'), errc::not_a_member,
       "the response is larger than 16 MiB"},
      {"SSH-2.0-OpenSSH\r\n", errc::not_a_member, "the response is not HTTP"}};
  for (const auto& [bytes, code, message] : rows) {
    server.respond_with(bytes);
    const lifering::ring_client client({.members = {directory / "s"}, .timeout = 60s});
    REQUIRE(eventually([&] { return !client.last_error(); }));
    CHECK(client.last_error().error() == code);
    CHECK(client.last_error().message() ==
          "failed to fetch the ring table from " + directory / "s" + ": " + message);
    if (code != errc::busy) continue;
    server.respond_with(table_response(1, false, "a"));
    CHECK(client.wait_for_table(agent_patience));
    CHECK(client.last_error());
  }
}

TEST_CASE("a client's options may have the values at both ends of their ranges") {
  using options = lifering::ring_client_options;
  const std::string longest_path = '/' + std::string(106, 's');
  CHECK_FALSE(
      options{.members = {longest_path}, .token = "!~", .heartbeat = 100ms, .timeout = 10min}
          .validate());
  CHECK_FALSE(options{.members = {"/s"}, .heartbeat = 30s, .timeout = 100ms}.validate());
  CHECK(options{.members = {longest_path + 's'}}.validate());
}

TEST_CASE(
    "a client reports each configuration or server problem that keeps it from getting a table") {
  served_cluster all;
  auto classic = all.options('a');
  classic.placement = lifering::placement_options::classic();
  all.start(classic);
  const auto error_of = [](const lifering::ring_client_options& given, const char* substring) {
    const lifering::ring_client client(given);
    CHECK(eventually(
        [&] { return client.wait_for_table(0ms).message().find(substring) != std::string::npos; }));
    CHECK(client.age() == std::chrono::milliseconds::max());
    const auto ring = client.ring();
    CHECK(ring.owner("key") == nullptr);
    return client.last_error().error();
  };
  auto given = following("a");
  CHECK(error_of(given, "requires the slots placement") == lifering::errc::invalid_option);
  given.cluster = "another &one";
  error_of(given, R"(not to \"another &one\")");
  given.token = "";
  error_of(given, "missing control token");
  CHECK(error_of(following("z"), "refused") == lifering::errc::unreachable);
  served_cluster separate;
  lifering::detail::open_port(
      separate.members.try_emplace('b', separate.options('b')).first->second);
  CHECK(error_of(following("b"), "its ring is empty") == lifering::errc::busy);
  const lifering::control::listening_socket unresponsive(control_of('s'));
  CHECK(error_of({.members = {control_of('s')}, .heartbeat = 100ms, .timeout = 100ms},
                 "failed to fetch the ring table from") == lifering::errc::timed_out);
  CHECK(lifering::ring_client_options{}.validate());
  CHECK((lifering::ring_client_options{.members = {"/s"}, .heartbeat = 30001ms}.validate()));
  CHECK((lifering::ring_client_options{.members = {"/s"}, .timeout = 99ms}.validate()));

  for (const char* address : {"", "10.0.0.1", "host", "[::1]", "ftp://host:80", "host:0"})
    CHECK(lifering::ring_client_options{.members = {address}}.validate());
  for (const char* address : {"10.0.0.1:7946", "host:80", "[::1]:80", "srv:shop", "/run/a.sock"})
    CHECK_FALSE(lifering::ring_client_options{.members = {address}}.validate());
  given.token = "token\r\nHeader: value";
  CHECK(thrown_by([&] { lifering::ring_client{given}; }) == lifering::errc::invalid_option);
}

TEST_CASE(
    "a member serves no table if it is not running, its ring is empty or it has a custom hash") {
  served_cluster all;
  auto given = all.options('a');
  given.control = {};
  given.placement.segment_bits = 10;
  const auto status_with = [](const lifering::options& options, auto then) {
    lifering::cluster member(options);
    const lifering::control::handler handle(member);
    CHECK(handle({"GET", "/ring/table"}).status == 503);
    member.serve();
    then(member);
    return handle({"GET", "/ring/table"}).status;
  };
  CHECK(status_with(given, [](auto&) {}) == 200);
  CHECK(status_with(given, [](auto& member) { (void)member.leave(); }) == 503);
  CHECK(status_with(given, [](auto& member) { member.stop(); }) == 503);
  CHECK(status_with(given, [](auto& member) { member.drain(); }) == 503);
  given.placement.hash = [](std::string_view) { return 7U; };
  given.placement.hash_id = 7;
  CHECK(status_with(given, [](auto&) {}) == 409);
}

TEST_CASE("a changed service address produces a new table") {
  served_cluster all;
  lifering::cluster member(all.options('a'));
  const lifering::control::handler handle(member);
  member.serve();
  const auto first = parse_table(handle({"GET", "/ring/table"}).body).or_throw();
  const auto get_table = [&](const char* name, const char* value) {
    const auto tag = lifering::fingerprint_text(first.tag);
    return handle({"GET", "/ring/table", {{name, value}, {"after", tag}, {"timeout_ms", "0"}}});
  };
  CHECK(get_table("format", "1").status == 204);
  CHECK(get_table("format", "2").status == 400);
  CHECK(get_table("after", "123").status == 400);
  member.update({.service = "a:81"});
  const auto second = parse_table(get_table("format", "1").body).or_throw();
  CHECK(second.fingerprint == first.fingerprint);
  CHECK(second.members[0].service == "a:81");
  CHECK(second.owners == first.owners);
}

TEST_CASE(
    "the C++ and Python clients agree with the members on owners after joins, a pin and crashes",
    "[long]") {
  const std::string service = GENERATE("", "history");
  served_cluster all;
  const auto start = [&](char name) {
    auto options = all.options(name);
    options.services = {{"history", "host:1"}};
    all.start(options);
  };
  if (!service.empty()) all.start(all.options('x'));  // It is not in the service ring.
  for (const char name : std::string("bcdefghi"))
    start(name);
  auto given = following("bcd");
  given.ring = service;
  const lifering::ring_client client(given);
  process python({"/usr/bin/env", "python3", "-B", LIFERING_FOLLOW_RING,
                  LIFERING_EXAMPLES "/basics", read_token, service, control_of('b'),
                  control_of('c'), control_of('d')});
  const auto compare = [&](std::size_t size) {
    // On a busy machine a healthy member may be declared failed for a moment, so this tries again.
    REQUIRE(eventually([&] {
      const auto ring = all.members.at('d').ring(service);
      const auto table = client.ring();
      if (ring.size() != size || table.fingerprint() != ring.fingerprint()) return false;
      std::string expected, found;
      for (int i = 0; i < 100'000; ++i) {
        const auto key = "key-" + std::to_string(i);
        expected += ring.owner(key)->name + ring.route(key, 1)->name;
        found += table.owner(key)->name + table.route(key, 1)->name;
      }
      REQUIRE((found == expected));
      python.take_lines();
      python.write(lifering::fingerprint_text(ring.fingerprint()) + '\n');
      const auto line = python.wait_for_line([](auto&) { return true; }, agent_patience);
      INFO(python.errors());
      REQUIRE((line == expected));
      return true;
    }));
  };
  compare(8);
  start('a');  // Its name comes first, so every member gets another number.
  compare(9);
  const auto routing_of = [&](char name) {
    return lifering::routing(all.members.at(name), service);
  };
  const auto pinned_to = all.members.at('d').owner(service, "key-7")->name == "e" ? "f" : "e";
  REQUIRE(routing_of('d').pin("key-7", pinned_to, agent_patience));
  const auto hot = all.members.at('d').ring(service).segment("key-8");
  for (const char name : {'g', 'h'})
    REQUIRE(lifering::claim_segments(all.members.at(name), {hot}));
  REQUIRE(eventually([&] {
    const auto table = client.ring();
    return table.owner("key-7")->name == pinned_to &&
           table.route("key-8", 0) != table.route("key-8", 1);
  }));
  compare(9);
  all.members.erase('b');  // The member that both clients follow.
  compare(8);
  all.members.erase('h');
  compare(7);

  all.members.clear();
  CHECK(eventually([&] { return client.age() > 1s && !client.last_error(); }));
  const auto kept = client.ring();
  CHECK(kept.owner("key") != nullptr);
}

TEST_CASE("a client uses the table of a member that is alone only if no other member responds",
          "[long]") {
  served_cluster all;
  served_cluster elsewhere;
  elsewhere.start(elsewhere.options('a'));
  all.start(all.options('b'));
  all.start(all.options('c'));
  all.await_rings_of(2);
  auto given = following("ab");
  std::atomic<bool> has_used_table_of_a = false;
  given.on_change = [&](const lifering::table_view& table) {
    if (table.members()[0].name == "a") has_used_table_of_a = true;
  };
  const lifering::ring_client client(given);
  REQUIRE(eventually([&] { return lifering_test::held(client.ring()).members().size() == 2; }));
  all.members.clear();
  CHECK(eventually([&] { return has_used_table_of_a.load(); }));
  all.start(all.options('b'));
  all.start(all.options('c'));
  CHECK(eventually([&] { return lifering_test::held(client.ring()).members().size() == 2; }));
}

TEST_CASE("a client without a cluster id adopts the id of the first table that it uses", "[long]") {
  served_cluster ours;
  served_cluster theirs;
  auto foreign = theirs.options('a');
  foreign.cluster = "other";
  theirs.start(foreign);  // It is tried first, but is alone.
  const auto start_ours = [&](std::string_view names) {
    for (const char name : names) {
      auto given = ours.options(name);
      given.cluster = "our \"own\"; 100%";
      ours.start(given);
    }
    ours.await_rings_of(names.size());
  };
  start_ours("bc");
  const lifering::ring_client client(following("ab"));
  REQUIRE(client.wait_for_table(agent_patience));
  ours.members.clear();
  foreign = theirs.options('b');
  foreign.cluster = "other";
  theirs.start(foreign);
  CHECK(eventually([&] {
    return client.last_error().message().find(R"(belongs to the cluster \"other\")") !=
           std::string::npos;
  }));
  CHECK(lifering_test::held(client.ring()).members()[0].name == "b");
  theirs.members.clear();
  start_ours("bcd");
  CHECK(eventually([&] { return lifering_test::held(client.ring()).members().size() == 3; }));
}

TEST_CASE("the C++ and Python clients switch from the smaller side of a partition to the larger",
          "[long]") {
  served_cluster all;
  for (const char name : std::string("abcde"))
    all.start(all.options(name));
  all.await_rings_of(5);
  const lifering::ring_client client(following("abcde")), of_minority(following("ab"));
  process python({"/usr/bin/env", "python3", "-B", LIFERING_FOLLOW_RING,
                  LIFERING_EXAMPLES "/basics", read_token, "", control_of('a'), control_of('b'),
                  control_of('c')});
  REQUIRE(eventually([&] { return lifering_test::held(client.ring()).members().size() == 5; }));
  all.network.partition({"a", "b"});
  REQUIRE(eventually([&] {
    const auto ring = client.ring();
    return ring.members().size() == 3 && ring.members()[0].name == "c";
  }));
  python.write(lifering::fingerprint_text(client.ring().fingerprint()) + '\n');
  CHECK(python.wait_for_line([](auto&) { return true; }, agent_patience));
  CHECK(eventually([&] { return lifering_test::held(of_minority.ring()).members().size() == 2; }));
}

TEST_CASE(
    "a partition's smaller side sets the minority flag, and in a tie the side without the first "
    "member by name",
    "[long]") {
  const std::string names = GENERATE("abcd", "abcde");
  const bool are_equal = names.size() == 4;
  served_cluster all;
  for (const char name : names)
    all.start(all.options(name));
  all.await_rings_of(names.size());
  const lifering::control::handler of_b(all.members.at('b')), of_c(all.members.at('c'));
  all.network.partition({"a", "b"});
  CHECK(eventually([&] {
    const auto first = parse_table(of_b({"GET", "/ring/table"}).body);
    const auto second = parse_table(of_c({"GET", "/ring/table"}).body);
    return first && second && first->members.size() == 2 &&
           second->members.size() == names.size() - 2 && first->minority != are_equal &&
           second->minority == are_equal;
  }));
}

TEST_CASE(
    "if some members serve an empty ring table, a client switches to a member whose table has "
    "owners") {
  served_cluster running, newcomers;
  for (const char name : {'a', 'b'})
    running.start(running.options(name));
  for (const char name : {'x', 'y'})
    lifering::detail::open_port(
        newcomers.members.try_emplace(name, newcomers.options(name)).first->second);
  running.await_rings_of(2);
  REQUIRE(eventually([&] { return newcomers.members.at('x').members().size() == 2; }));
  const lifering::ring_client client(following("xa"));
  CHECK(eventually([&] { return lifering_test::held(client.ring()).members().size() == 2; }));
}

TEST_CASE(
    "a client with one address uses a minority table only after many consecutive minority "
    "responses") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  const auto majority = specified_table();
  auto minority = majority;
  minority[4] = minority[12] = minority[20] = 1;  // Its tag, its fingerprint and its flag.
  minority[13] = 0;
  minority = status_200 + with_right_checksum(minority);
  std::vector<std::string> responses(8, minority);
  responses[3] = "HTTP/1.1 503 Isolated\r\n\r\n";
  responses.back() = status_200 + majority;
  server.respond_in_turn(responses);
  std::atomic<int> changes = 0;
  const lifering::ring_client client(
      {.members = {directory / "s"}, .timeout = 60s, .on_change = [&](auto&) { ++changes; }});
  REQUIRE(server.await_processed(25));
  CHECK(changes == 1);
  CHECK(client.ring().fingerprint() == 0x0123456789abcdef);
  server.respond_with(minority);
  CHECK(eventually([&] { return changes == 2; }));
}

TEST_CASE(
    "a ring table is rejected if it has over 262144 list entries, or lists a shared segment "
    "twice") {
  const auto error_for = [](int last_services, int shared_segments) {
    std::string bytes = specified_table().substr(0, 21) + std::string{1, 8, 0};
    for (int member = 1000; member < 3048; ++member) {
      const int services = member == 3047 ? last_services : 128;
      bytes += '\4' + std::to_string(member) + std::string{0, 0, static_cast<char>(services)};
      for (int service = 0; service < services; ++service)
        bytes += {1, static_cast<char>(service), 0};
    }
    bytes += {0, 0, 0, static_cast<char>(shared_segments)};
    for (int i = 0; i < shared_segments; ++i)
      bytes += {0, 0, 0, 0, 0, 2, 0, 1, 8, 0};  // The first and the last member share segment 0.
    return parse_table(with_right_checksum(bytes + std::string(2 * 2 + 4, 0))).message();
  };
  CHECK(error_for(126, 1) == "");
  CHECK_THAT(error_for(127, 1), ContainsSubstring("exceed the combined limit of 262144"));
  CHECK_THAT(error_for(0, 2), ContainsSubstring("duplicate shared segment"));
}

TEST_CASE("a client's error messages never contain its bearer token") {
  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  const std::string padding(GENERATE(0U, 55U, 290U), '.');  // So that the token is cut in two.
  const std::string header = GENERATE("", "HTTP/1.1 400 Bad\r\n\r\n");
  server.respond_with(header + padding + read_token);
  const lifering::ring_client client(
      {.members = {directory / "s"}, .token = read_token, .timeout = 60s});
  REQUIRE(eventually([&] { return !client.last_error(); }));
  CHECK_THAT(client.last_error().message(), !ContainsSubstring("token-"));
  if (padding.empty() && !header.empty())
    CHECK_THAT(client.last_error().message(), ContainsSubstring("[token]"));

  server.respond_with("HTTP/1.1 400 Bad\r\n\r\n{\"error\": \"Bearer " + read_token + "\"}");
  std::ofstream(directory / "token") << read_token;
  CHECK_THAT(
      run_cli_at(directory / "s", {"status", "--control-token-file", directory / "token"}).err,
      ContainsSubstring("Bearer [token]"));
  const lifering::ring_client_options url{.members = {"http://" + read_token + "@host:80"}};
  CHECK_THAT(url.validate().value().text, !ContainsSubstring("token-"));
}

TEST_CASE("a client fails over from an unresponsive member and from an isolated member", "[long]") {
  served_cluster all;
  for (const char name : {'a', 'b', 'c'})
    all.start(all.options(name));
  all.await_rings_of(3);
  const lifering::control::listening_socket unresponsive(control_of('s'));
  auto given = following("sab");
  given.timeout = 1s;
  const lifering::ring_client client(given);
  REQUIRE(eventually([&] { return lifering_test::held(client.ring()).members().size() == 3; }));
  all.network.partition({"a"});
  CHECK(eventually([&] {
    const auto ring = client.ring();
    return ring.members().size() == 2 && ring.members()[0].name == "b";
  }));
}

TEST_CASE(
    "the table of an unknown service is empty, and doesn't count toward the limit of service "
    "rings") {
  served_cluster all;
  lifering::cluster member(all.options('a'));
  const lifering::control::handler handle(member);
  member.serve();
  all.start(all.options('b'));
  const auto members_of = [&](const std::string& ring) {
    const auto table = parse_table(handle({"GET", "/ring/table", {{"ring", ring}}}).body);
    return table ? std::ssize(table->members) : -1;
  };
  for (int i = 0; i < 100; ++i)
    REQUIRE(eventually([&] { return members_of(std::to_string(i)) == 0; }));
  member.update({.services = {{"99", "a:99"}}});
  CHECK(eventually([&] { return members_of("99") == 1; }));
}

TEST_CASE("control requests don't count toward the application's limit of service rings") {
  served_cluster all;
  auto given = all.options('a');
  given.control = {};
  given.placement.segment_bits = 10;
  lifering::cluster member(given);
  const lifering::control::handler handle(member);
  member.serve();
  std::string offered = "none";
  const auto offer = [&](int number) {
    const auto name = "service-" + std::to_string(number);
    member.update(
        {.services = {{std::exchange(offered, name), ""}, {name, "a:" + std::to_string(number)}}});
    return name;
  };
  for (int i = 1; i <= 70; ++i) {
    const auto name = offer(i);
    REQUIRE(handle({"GET", "/ring", {{"ring", name}}}).status == 200);
    CHECK_THAT(handle({"GET", "/owner", {{"ring", name}, {"key", "k"}}}).body,
               ContainsSubstring("\"a:" + std::to_string(i) + '"'));
    // Only the latest tables are remembered, and the first 64 may all still be in use.
    const auto table = handle({"GET", "/ring/table", {{"ring", name}}});
    if (i <= 64 || table.status == 200) {
      CHECK(parse_table(table.body).or_throw().members.size() == 1);
    } else {
      CHECK_THAT(table.body, ContainsSubstring("the maximum of 64 service rings"));
    }
  }
  CHECK(handle({"GET", "/ring/table"}).status == 200);
  for (int i = 101; i <= 164; ++i)
    REQUIRE(member.ring(offer(i)).size() == 1);
  CHECK(thrown_by([&] { member.ring("one more"); }) == lifering::errc::too_many_rings);
  CHECK(lifering::routing(member, offer(165)).snapshot().size() == 1);
}

TEST_CASE("a table has the correct owners below and above 255 members") {
  lifering::hash_ring ring(lifering::placement_options::slots(12));
  for (const std::size_t size : {254U, 255U, 256U, 257U, 270U, 255U}) {
    CAPTURE(size);
    // The last two members share a segment.
    std::vector<lifering::member> members(size);
    std::vector<lifering::ring_node> nodes;
    for (std::size_t i = 0; i < size; ++i) {
      members[i].name = std::to_string(2000 - size + i);
      nodes.push_back({members[i].name});
      if (i >= size - 2) nodes.back().claims.segments = {5};
    }
    ring.assign(nodes);
    lifering::control::cached_table now{ring.snapshot(), lifering::member_list(members)};
    now.encode({}, "test");

    const auto table = parse_table(now.encoded->content.body).or_throw();
    const auto name_of = [&](std::size_t number) { return table.members.at(number - 1).name; };
    for (std::uint32_t segment = 0; segment < 1 << 12; ++segment) {
      if (name_of(table.owners.at(segment)) != now.ring.owner_at(segment << 20)->name)
        FAIL("segment " << segment << " has the wrong owner");
    }
    CHECK(name_of(table.shared.at(5).at(1)) == now.ring.claim_of(5)->claimants[1]->name);
  }
}

TEST_CASE("a table of 1,000 members has the correct owners with each advised segment_bits",
          "[long]") {
  const std::uint32_t bits = GENERATE(18U, 22U);
  std::vector<lifering::member> members(1000);
  std::vector<lifering::ring_node> nodes;
  for (std::size_t i = 0; i < members.size(); ++i)
    nodes.push_back({members[i].name = std::to_string(1000 + i)});
  lifering::hash_ring ring(lifering::placement_options::slots(bits));
  ring.assign(nodes);
  lifering::control::cached_table large{ring.snapshot(), lifering::member_list(members)};
  large.encode({}, "test");

  const scratch_directory directory;
  const lifering::control::listening_socket listener(directory / "s");
  scripted_server server(listener.socket());
  server.respond_with(status_200 + large.encoded->content.body);
  const lifering::ring_client client({.members = {directory / "s"}, .timeout = 60s});
  REQUIRE(client.wait_for_table(agent_patience));
  const auto table = client.ring();
  for (int i = 0; i < 1000; ++i) {
    const std::string key = "key-" + std::to_string(i);
    REQUIRE(table.owner(key)->name == large.ring.owner(key)->name);
  }
}

TEST_CASE("a client that specifies no ring follows the cluster ring") {
  served_cluster all;
  auto given = all.options('a');
  lifering::cluster member(given);
  member.serve();
  const lifering::ring_client client(following("a"));
  const auto expected = member.ring().fingerprint();
  CHECK(eventually([&] { return client.ring().fingerprint() == expected; }));
  const auto received = std::chrono::steady_clock::now();
  CHECK(eventually([&] {  // A heartbeat renews its age.
    const auto elapsed = std::chrono::steady_clock::now() - received;
    return client.age() + 50ms < elapsed;
  }));
}

TEST_CASE("a client resolves a member's host name, and skips a name that doesn't resolve") {
  const std::string unknown = "nowhere.onion:80";  // Resolvers reject it without querying a server.
  const lifering::ring_client lost({.members = {unknown}});
  REQUIRE(eventually([&] { return !lost.last_error(); }));
  CHECK(lost.last_error().error() == lifering::errc::unreachable);
  CHECK_THAT(lost.last_error().message(),
             ContainsSubstring("failed to fetch the ring table from " + unknown));

  // The name localhost stands for 127.0.0.1, where only the kernel knows a free port.
  const lifering::base::descriptor socket(
      ::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
  socklen_t size = sizeof address;
  REQUIRE(::bind(socket.get(), reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(::listen(socket.get(), 16) == 0);
  REQUIRE(::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0);
  const auto known = "localhost:" + std::to_string(ntohs(address.sin_port));
  scripted_server server(socket.get());
  server.respond_with(status_200 + specified_table());
  const lifering::ring_client client({.members = {unknown, known}});
  REQUIRE(client.wait_for_table(agent_patience));
  CHECK(client.ring().fingerprint() == 0x0123456789abcdef);
}

namespace {

template <class View>
constexpr int pointing_calls = requires {
  std::declval<View>().owner("key");
}
+ requires {
  std::declval<View>().route("key", 1);
}
+ requires {
  std::declval<View>().members();
};

// A call whose result points into a temporary table doesn't compile.
static_assert(pointing_calls<const lifering::table_view&> == 3);
static_assert(pointing_calls<lifering::table_view> == 0);

}  // namespace
