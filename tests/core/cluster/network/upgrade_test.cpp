// Members of this version and of a later one in one cluster. A later member is a current member
// whose transport rewrites its packets as far as lib/protocols.md lets the next version go.
#include <array>
#include <atomic>
#include <functional>
#include <lifering/cluster/routing.hpp>
#include <lifering/cluster/transport.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <memory>
#include <span>

#include "cluster/facade_support.hpp"
#include "internal/build_version.hpp"
#include "internal/member_diagnostics.hpp"
#include "support/assertions/catch.hpp"

namespace lifering_test::upgrades {
namespace {

using lifering::endpoint;
using lifering::transport_stream;

// --- Packets, read without the library's codec ---

constexpr std::size_t prefix_size = 10;
constexpr std::size_t version_at = 2;
constexpr std::size_t oldest_reader_at = 3;
constexpr std::size_t body_size_at = 6;

std::size_t header_size(std::string_view packet) {
  return prefix_size + static_cast<std::uint8_t>(packet[5]);
}

std::size_t packet_size(std::string_view packet) {
  std::size_t body_size = 0;
  for (const char byte : packet.substr(body_size_at, 4))
    body_size = body_size << 8 | static_cast<std::uint8_t>(byte);
  return header_size(packet) + body_size;
}

std::uint64_t take_varint(std::string_view& bytes) {
  std::uint64_t value = 0;
  for (unsigned shift = 0;; shift += 7) {
    const std::uint64_t byte = static_cast<std::uint8_t>(bytes.at(0));
    bytes.remove_prefix(1);
    value |= (byte & 127) << shift;
    if (byte < 128) return value;
  }
}

std::string varint(std::uint64_t value) {
  std::string bytes;
  for (; value > 127; value >>= 7)
    bytes += static_cast<char>(value | 128);
  return bytes + static_cast<char>(value);
}

/// A Protobuf field that holds a text or a message.
std::string field(std::uint64_t number, std::string_view value) {
  return varint(number << 3 | 2) + varint(value.size()) + std::string(value);
}

using edit = std::function<std::string(std::string)>;

/// Returns the Protobuf message with `change` applied to each message at that path of fields.
std::string edit_at(std::string_view message, std::span<const unsigned> path, const edit& change) {
  if (path.empty()) return change(std::string(message));
  std::string edited;
  while (!message.empty()) {
    const std::string_view start = message;
    const std::uint64_t tag = take_varint(message);
    const std::uint64_t type = tag & 7;
    if (type == 0) take_varint(message);
    const std::size_t size = type == 2 ? take_varint(message) : type == 1 ? 8 : type == 5 ? 4 : 0;
    const std::string_view value = message.substr(0, size);
    message.remove_prefix(size);
    if (type == 2 && tag >> 3 == path[0]) {
      edited += field(path[0], edit_at(value, path.subspan(1), change));
    } else {
      edited += start.substr(0, start.size() - message.size());
    }
  }
  return edited;
}

/// Applies `change` to the records in a packet's body: in updates, view entries, and deltas.
std::string edit_records(std::string body, const edit& change) {
  for (const std::vector<unsigned>& path : {std::vector{2U, 2U}, {10U, 1U, 1U}, {15U, 1U, 1U}})
    body = edit_at(body, path, change);
  return body;
}

const std::string later_version = "99.0.0";
const std::string later_field = field(99, "of a later version");

/// Increases the protocol version, and adds an unknown field to the packet, to each of its
/// submessages and to the sender's own record.
std::string as_later_version(const std::string& sender, const std::string& packet) {
  std::string body = edit_records(packet.substr(header_size(packet)), [&](std::string record) {
    // Of two values for the field `version`, the second counts.
    if (record.starts_with(field(1, sender))) record += field(19, later_version) + later_field;
    return record;
  });
  for (unsigned number = 1; number <= 24; ++number) {
    if (number >= 17 && number <= 20) continue;  // These are not messages.
    body = edit_at(body, std::array{number}, [](std::string each) { return each + later_field; });
  }
  body += later_field;
  std::string header = packet.substr(0, header_size(packet));
  ++header[version_at];
  for (std::size_t i = 0; i < 4; ++i)
    header[body_size_at + i] = static_cast<char>(body.size() >> (24 - 8 * i));
  return header + body;
}

// --- A transport that rewrites what its member sends ---

std::span<const std::uint8_t> bytes_of(const std::string& text) {
  return {reinterpret_cast<const std::uint8_t*>(text.data()), text.size()};
}

class rewriting_stream final : public transport_stream {
 public:
  rewriting_stream(std::shared_ptr<transport_stream> inner, edit rewrite)
      : inner_(std::move(inner)), rewrite_(std::move(rewrite)) {}

  void async_write(std::span<const std::uint8_t> bytes, completion done) override {
    unsent_.append(bytes.begin(), bytes.end());
    const auto packets = std::make_shared<std::string>();
    while (unsent_.size() >= prefix_size && unsent_.size() >= packet_size(unsent_)) {
      const std::size_t size = packet_size(unsent_);
      *packets += rewrite_(unsent_.substr(0, size));
      unsent_.erase(0, size);
    }
    inner_->async_write(bytes_of(*packets),
                        [packets, done, size = bytes.size()](std::error_code error, std::size_t) {
                          done(error, size);
                        });
  }
  void async_read_some(std::span<std::uint8_t> into, completion done) override {
    inner_->async_read_some(into, std::move(done));
  }
  void shutdown_send() override { inner_->shutdown_send(); }
  void close() override { inner_->close(); }

 private:
  const std::shared_ptr<transport_stream> inner_;
  const edit rewrite_;
  std::string unsent_;  ///< The beginning of a packet.
};

class rewriting_listener final : public lifering::transport::listener {
 public:
  rewriting_listener(std::shared_ptr<listener> inner, edit rewrite)
      : inner_(std::move(inner)), rewrite_(std::move(rewrite)) {}

  void datagram_received(const endpoint& from, std::span<const std::uint8_t> bytes) override {
    inner_->datagram_received(from, bytes);
  }
  void peer_refused(const endpoint& peer) override { inner_->peer_refused(peer); }
  void stream_accepted(const endpoint& from, std::shared_ptr<transport_stream> opened) override {
    inner_->stream_accepted(from, std::make_shared<rewriting_stream>(std::move(opened), rewrite_));
  }

 private:
  const std::shared_ptr<listener> inner_;
  const edit rewrite_;
};

class rewriting_transport final : public lifering::transport {
 public:
  rewriting_transport(std::shared_ptr<transport> inner, edit rewrite)
      : inner_(std::move(inner)), rewrite_(std::move(rewrite)) {}

  lifering::transport_traits traits() const override { return {.is_local = true}; }
  lifering::result<endpoint> open(const endpoint& bind,
                                  std::shared_ptr<listener> receiver) override {
    return inner_->open(bind, std::make_shared<rewriting_listener>(std::move(receiver), rewrite_));
  }
  std::error_code send(const endpoint& to, std::span<const std::uint8_t> bytes) override {
    return inner_->send(to, bytes_of(rewrite_({bytes.begin(), bytes.end()})));
  }
  void async_connect(const endpoint& to, connected done) override {
    inner_->async_connect(to, [rewrite = rewrite_, done](std::error_code error, auto opened) {
      done(error,
           opened ? std::make_shared<rewriting_stream>(std::move(opened), rewrite) : nullptr);
    });
  }
  void close() override { inner_->close(); }

 private:
  const std::shared_ptr<transport> inner_;
  const edit rewrite_;
};

// --- The cluster ---

const std::string this_version = lifering::detail::build_version();

struct mixed_cluster {
  /// Starts the member, after its running process has left.
  lifering::cluster& start(const std::string& name, edit rewrite) {
    if (const auto old = members.find(name); old != members.end()) {
      REQUIRE(old->second.leave(patience));
      members.erase(old);
    }
    auto options = network.attach(never_failing_options(name));
    options.placement.segment_bits = 12;
    // With one seed, the newcomer learns the records of all others as that member passes them on.
    if (!members.empty()) options.seeds = seeds_of(members.rbegin()->second);
    options.transport = std::make_shared<rewriting_transport>(options.transport, rewrite);
    lifering::cluster& started = members.try_emplace(name, options).first->second;
    started.serve();
    return started;
  }

  /// Starts the member with that version, and waits until all members show each other's versions.
  void deploy(const std::string& name, const std::string& version) {
    versions[name] = version;
    start(name, [this, name, is_later = version == later_version](std::string packet) {
      if (is_later) return as_later_version(name, packet);
      edit_records(packet.substr(header_size(packet)), [this](std::string record) {
        const bool is_of_later = record.find(later_version) != record.npos;
        if (is_of_later) ++relayed;
        if (is_of_later != record.ends_with(later_field)) ++damaged;
        return record;
      });
      return packet;
    });
    REQUIRE(eventually([&] {
      return std::ranges::all_of(members, [&](const auto& each) {
        return seen_by(each.second) == expected_by(each.first) &&
               each.second.ring().size() == members.size();
      });
    }));
  }

  using version_map = std::map<std::string, std::string>;
  static version_map seen_by(const lifering::cluster& observer) {
    version_map seen;
    for (const lifering::member& each : observer.members())
      seen[each.name] = each.version;
    return seen;
  }
  version_map expected_by(const std::string& observer) const {
    version_map expected = versions;
    expected[observer] = this_version;  // A member doesn't know that its packets are rewritten.
    return expected;
  }

  // The records of later members that current members have sent, and those that had changed.
  std::atomic<int> relayed = 0;
  std::atomic<int> damaged = 0;
  version_map versions;
  lifering::testing::network network;
  std::map<std::string, lifering::cluster> members;
};

TEST_CASE("a cluster is upgraded and rolled back one member at a time", "[cluster][upgrade]") {
  const std::vector<std::string> names{"a", "b", "c"};
  mixed_cluster all;
  for (const std::string& name : names)
    all.deploy(name, this_version);
  const std::uint64_t fingerprint = all.members.at("a").ring().fingerprint();

  for (const std::string& version : {later_version, this_version}) {
    for (const std::string& name : names) {
      INFO(name << " goes to " << version);
      all.deploy(name, version);
      for (const auto& [other, member] : all.members)
        CHECK(eventually([&, &of = member] { return of.ring().fingerprint() == fingerprint; }));

      // A pin takes a query, and gossip about the change of another member's record.
      const std::string next = name == "a" ? "b" : name == "b" ? "c" : "a";
      const lifering::routing routes(all.members.at(name));
      REQUIRE(routes.pin("tenant", next, patience));
      for (const auto& [other, member] : all.members) {
        CHECK(eventually([&, &of = member] { return of.owner("tenant")->name == next; }));
        for (const char* reason : {"wrong_version", "malformed", "over_limit", "bad_record"})
          CHECK(stat(member, "dropped", reason) == 0);
      }
      REQUIRE(routes.unpin("tenant", patience));
    }
  }
  CHECK(all.relayed > 0);
  CHECK(all.damaged == 0);
}

TEST_CASE(
    "a member with an incompatible protocol version is rejected, and both sides report the reason",
    "[cluster][upgrade]") {
  mixed_cluster all;
  all.deploy("a", this_version);
  const lifering::cluster& running = all.members.at("a");
  lifering::cluster& too_new = all.start("b", [](std::string packet) {
    packet[oldest_reader_at] = ++packet[version_at];
    return packet;
  });
  CHECK(monitor(too_new).join(seeds_of(running), patience).error() ==
        lifering::errc::wrong_version);
  CHECK(eventually([&] {
    return std::ranges::count(lifering::member_diagnostics(running).rejections(),
                              make_error_code(lifering::errc::wrong_version),
                              &lifering::rejection::reason) > 0;
  }));
  CHECK(running.members().size() == 1);
}

}  // namespace
}  // namespace lifering_test::upgrades
