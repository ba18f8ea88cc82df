// Encrypted members on a network that loses, duplicates and reorders datagrams, while an attacker
// replays them to any member from any address. The application must notice none of it.
#include <algorithm>
#include <cstdlib>
#include <random>

#include "cluster/network/memory_member.hpp"
#include "support/assertions/catch.hpp"

using namespace lifering_test;
using lifering::endpoint;
using lifering::event_kind;

namespace {

constexpr std::uint8_t members = 5;
const endpoint forged_address = host_address(99);

/// Applies these faults to the datagrams of a memory_network.
class faulty_network {
 public:
  faulty_network(memory_network& network, unsigned seed) : network_(network), random_(seed) {
    network.divert = [this](const memory_network::datagram& sent) { carry(sent); };
  }

  /// Bytes sent from a forged address, and bytes sent to that address in reply.
  std::uint64_t bytes_from_forged() const { return bytes_from_forged_; }
  std::uint64_t bytes_to_forged() const { return bytes_to_forged_; }

 private:
  void carry(const memory_network::datagram& sent) {
    std::vector<memory_network::datagram> arriving;
    {
      const std::lock_guard lock(mutex_);
      if (sent.to == forged_address) bytes_to_forged_ += sent.bytes.size();
      recorded_.push_back(sent);
      if (!one_in(8)) (one_in(6) ? late_ : arriving).push_back(sent);
      if (one_in(8)) late_.push_back(sent);
      while (!late_.empty() && one_in(3))
        arriving.push_back(take(late_));
      while (one_in(3))
        arriving.push_back(replayed_datagram());
    }
    for (const auto& each : arriving)
      network_.inject(each.from, each.to, each.bytes);
  }

  memory_network::datagram replayed_datagram() {
    // Prefer recent datagrams, which are still inside the replay window.
    const auto back = one_in(2) ? std::min<std::size_t>(recorded_.size(), 20) : recorded_.size();
    auto replayed = recorded_[recorded_.size() - 1 - random_() % back];
    if (one_in(2)) replayed.to = random_member();
    if (one_in(4)) replayed.from = random_member();
    if (one_in(4)) replayed.from = forged_address;
    if (replayed.from == forged_address) bytes_from_forged_ += replayed.bytes.size();
    return replayed;
  }

  memory_network::datagram take(std::vector<memory_network::datagram>& from) {
    const auto which = from.begin() + static_cast<std::ptrdiff_t>(random_() % from.size());
    auto taken = std::move(*which);
    from.erase(which);
    return taken;
  }

  endpoint random_member() {
    return host_address(static_cast<std::uint8_t>(1 + random_() % members));
  }
  bool one_in(unsigned times) { return random_() % times == 0; }

  memory_network& network_;
  std::mutex mutex_;
  std::mt19937 random_;
  std::vector<memory_network::datagram> recorded_;
  std::vector<memory_network::datagram> late_;
  std::uint64_t bytes_from_forged_ = 0;
  std::uint64_t bytes_to_forged_ = 0;
};

/// The members' names, which range from one byte to the greatest allowed length.
std::string name_of(std::uint8_t number) {
  const std::size_t sizes[] = {1, 20, 120, 254, 255};
  return std::string(sizes[number - 1], static_cast<char>('a' + number));
}

struct long_named_member : memory_member {
  long_named_member(const std::shared_ptr<memory_network>& network, std::uint8_t number,
                    const std::shared_ptr<lifering::keyring>& keys)
      : memory_member([&] {
          auto options = options_of(network, number, keys);
          options.name = name_of(number);
          return options;
        }()) {}

  bool join() {
    auto error = monitor(*member)
                     .join({host_address(1).to_string(), host_address(2).to_string()}, patience)
                     .error();
    return !error;
  }

  /// The highest number of deliveries of any one message.
  std::ptrdiff_t max_times_received() {
    const std::lock_guard lock(mutex);
    std::ptrdiff_t most = 0;
    for (const auto& each : messages)
      most = std::max(most, std::count(messages.begin(), messages.end(), each));
    return most;
  }
};

using member_group = std::vector<std::unique_ptr<long_named_member>>;

void rotate(lifering::keyring& keys) {
  std::array<char, lifering::key_text_size> text{};
  lifering::generate_key(text);
  keys.add({text.data(), text.size()});
  keys.use(keys.ids().back());
}

void send_messages(member_group& all, int round) {
  for (auto& each : all) {
    const auto text = each->member->self().name.substr(0, 1) + std::to_string(round);
    // The receiver may be unknown at the moment, and one of them is the sender itself.
    static_cast<void>(messenger(*each->member).broadcast("broadcast " + text));
    for (std::uint8_t to = 1; to <= members; ++to) {
      static_cast<void>(messenger(*each->member).send(name_of(to), "direct " + text));
      messenger(*each->member).send_reliably(name_of(to), "reliable " + text, ignore_result);
    }
  }
}

}  // namespace

TEST_CASE("on a faulty network, encrypted members find each other and receive no message twice",
          "[replay][long]") {
  const char* more = std::getenv("LIFERING_SEEDS");
  const unsigned seeds = more != nullptr ? static_cast<unsigned>(std::atoi(more)) : 2;
  for (unsigned seed = 1; seed <= seeds; ++seed) {
    CAPTURE(seed);
    const auto keys = one_key();
    const auto network = std::make_shared<memory_network>();
    faulty_network faults(*network, seed);
    member_group all;
    for (std::uint8_t number = 1; number <= members; ++number)
      all.push_back(std::make_unique<long_named_member>(network, number, keys));
    for (auto& each : all)
      CHECK((each == all.front() || each->join()));
    for (auto& each : all)
      CHECK(monitor(*each->member).wait_for(members, patience));

    int round = 0;
    for (; round < 5; ++round)
      send_messages(all, round);
    rotate(*keys);
    for (; round < 10; ++round)
      send_messages(all, round);
    // One member crashes and restarts at the same address.
    all[2].reset();
    all[2] = std::make_unique<long_named_member>(network, 3, keys);
    // The seeds may be so far behind that they miss the ack of their ping, and reject the join at
    // first.
    CHECK(eventually([&] { return all[2]->join(); }));
    CHECK(monitor(*all[2]->member).wait_for(members, patience));
    for (; round < 15; ++round)
      send_messages(all, round);

    const auto all_got_last_round = [&] {
      return std::all_of(all.begin(), all.end(), [](const auto& each) {
        const std::lock_guard lock(each->mutex);
        const auto has_received = [&](const char* kind) {
          return std::any_of(each->messages.begin(), each->messages.end(), [&](const auto& text) {
            return text.starts_with(kind) && text.ends_with("14");
          });
        };
        return has_received("reliable") && has_received("broadcast");
      });
    };
    // On a busy machine the streams of so many rounds may time out, so the last one is repeated.
    auto last_sent = std::chrono::steady_clock::now();
    CHECK(eventually([&, again = 14]() mutable {
      if (const auto now = std::chrono::steady_clock::now(); now - last_sent > 10s) {
        send_messages(all, again += 100);
        last_sent = now;
      }
      return all_got_last_round();
    }));
    const auto probes = stat(*all[0]->member, "probes");
    REQUIRE(eventually([&] { return stat(*all[0]->member, "probes") > probes + 8; }));
    for (auto& each : all) {
      INFO(each->member->self().name.substr(0, 1));
      CHECK(each->max_times_received() == 1);
      CHECK(eventually([&] { return each->member->members().size() == members; }));
      for (const auto& event : each->events.all()) {
        const auto* change = std::get_if<lifering::member_event>(&event);
        if (change == nullptr || change->subject.name == name_of(3)) continue;
        CHECK(change->kind != event_kind::failed);
      }
    }
    all.clear();
    // No amplification: a forged source address gets no more bytes than it sent.
    CHECK(faults.bytes_from_forged() > 10'000);
    CHECK(faults.bytes_to_forged() <= faults.bytes_from_forged());
  }
}
