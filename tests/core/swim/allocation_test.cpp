// In a steady state the protocol allocates nothing. This is a separate program, since it counts
// every operator new.
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.hpp"
#include "support/assertions/catch.hpp"
#include "support/inspection/allocations.hpp"
#include "swim/protocol.hpp"
#include "swim/state/gossip_queue.hpp"

using namespace lifering;
using namespace lifering::swim;
using namespace std::chrono_literals;
using lifering_test::allocations;

namespace {

/// One machine among peers that ack immediately, without anything else that could allocate.
class quiet_cluster {
 public:
  quiet_cluster(std::size_t peers, std::size_t name_length)
      : machine_(settings(), peer(0, name_length), base::rng(1), now_) {
    for (std::size_t i = 0; i <= peers; ++i)
      peers_.push_back(make_record(peer(i, name_length)));
    machine_.adopt_view(now_, peers_);
  }

  /// Allocations inside the tested member while it probes and is probed for a while. With `lossy`,
  /// four consecutive pings of every twelve get no ack, so that indirect probers are needed despite
  /// retries.
  std::size_t run(base::duration time, bool lossy) {
    std::size_t inside = 0;
    const base::time_point end = now_ + time;
    while (now_ < end) {
      now_ += 10ms;
      if (machine_.next_deadline() <= now_) {
        inside += counted([&] { machine_.advance(now_, out_); });
        inside += send_acks(lossy);
      }
      if (++ticks_ % 10 == 0) inside += probe_machine();
    }
    return inside;
  }

  const swim::stats& stats() const { return machine_.stats(); }

 private:
  static config settings() {
    config result;
    result.timing.push_pull_interval = {};
    return result;
  }

  static record_fields peer(std::size_t index, std::size_t name_length) {
    record_fields result;
    result.name = std::to_string(index);
    result.name.resize(name_length, 'n');
    result.epoch = make_epoch(1, index + 1);
    result.incarnation = 1;
    result.address = endpoint::v4({10, 0, 0, static_cast<std::uint8_t>(index + 1)}, 7946);
    return result;
  }

  template <class Call>
  std::size_t counted(Call call) {
    out_.clear();
    const std::size_t before = allocations;
    call();
    return allocations - before;
  }

  void set_sender(const record& by) {
    incoming_.clear();
    incoming_.from.name = by.name();
    incoming_.from.epoch = by.epoch;
    incoming_.from.ring_incarnation = by.incarnation;
    incoming_.from.view_digest = machine_.view_digest();
    incoming_.from.known_members = static_cast<std::uint32_t>(machine_.present_members());
  }

  /// Acks the pings and ping requests in `out_`.
  std::size_t send_acks(bool lossy) {
    acks_.clear();
    std::vector<stream_id> streams;
    for (const effect& e : out_.list()) {
      if (const auto* opened = std::get_if<open_stream>(&e)) streams.push_back(opened->stream);
      const auto* sent = std::get_if<send_datagram>(&e);
      if (!sent) continue;
      const packet& content = out_.packet_at(sent->packet);
      if (const auto* sent_ping = std::get_if<ping>(&content.body)) {
        if (!lossy || ++pings_ % 12 >= 4) acks_.emplace_back(sent->to, sent_ping->sequence);
      } else if (const auto* request = std::get_if<ping_request>(&content.body)) {
        acks_.emplace_back(sent->to, request->sequence);
      }
    }
    std::size_t inside = 0;
    for (const stream_id each : streams)
      inside += counted([&] { machine_.handle(now_, stream_ended{each, {}}, out_); });
    for (const auto& [by, sequence] : acks_) {
      for (const auto& known : peers_) {
        if (known->address == by) set_sender(*known);
      }
      incoming_.body = ack{sequence};
      const endpoint from = by;
      inside += counted([&] { machine_.handle(now_, packet_received{from, incoming_}, out_); });
    }
    return inside;
  }

  /// A peer pings the tested member, and sends it a ping request. The target acks every second one.
  std::size_t probe_machine() {
    const record& by = *peers_[1 + ticks_ / 10 % (peers_.size() - 1)];
    const record& target = *peers_[1 + ticks_ / 7 % (peers_.size() - 1)];
    set_sender(by);
    incoming_.body = ping{ticks_, std::string(machine_.self()->name()), machine_.self()->epoch};
    std::size_t inside = counted([&] {
      machine_.handle(now_, packet_received{by.address, incoming_}, out_);
    });
    incoming_.body =
        ping_request{ticks_, std::string(target.name()), target.epoch, target.address, 100};
    inside += counted([&] { machine_.handle(now_, packet_received{by.address, incoming_}, out_); });
    return inside + (ticks_ % 20 == 0 ? send_acks(false) : 0);
  }

  base::time_point now_{std::chrono::hours(1)};
  protocol machine_;
  effects out_;
  packet incoming_;
  std::vector<record_ptr> peers_;
  std::vector<std::pair<endpoint, std::uint64_t>> acks_;
  std::uint64_t ticks_ = 0;
  std::uint64_t pings_ = 0;
};

}  // namespace

TEST_CASE("in a steady state the protocol does not allocate, regardless of name length", "[swim]") {
  const auto length = GENERATE(std::size_t{5}, std::size_t{15}, std::size_t{60}, std::size_t{200});
  const bool lossy = GENERATE(false, true);
  CAPTURE(length, lossy);
  quiet_cluster cluster(20, length);
  cluster.run(120s, lossy);  // The buffers grow to their final size.
  const auto before = cluster.stats().probes;
  const std::size_t counted = cluster.run(120s, lossy);
  CHECK(counted == 0);
  CHECK(cluster.stats().probes >= before + 200);
  CHECK(cluster.stats().probes_failed == 0);
  CHECK((cluster.stats().indirect_probes > 0) == lossy);
}

TEST_CASE("gossip buffers are freed after a burst of updates, but reused under normal load",
          "[swim]") {
  const auto [update_count, keeps] =
      GENERATE(table<member_index, bool>({{10, true}, {200, false}}));
  CAPTURE(update_count);
  gossip_queue queue;
  update item;
  item.record = make_record({});
  const auto queue_all = [&queue, &item, update_count = update_count] {
    for (member_index i = 0; i < update_count; ++i)
      queue.put(i, gossip_class::join, item);
  };
  const auto send_all = [&queue](packet& onto) { queue.take(1 << 20, 1, no_member, onto.updates); };
  effects out;
  queue_all();
  for (int i = 0; i < 20; ++i)
    send_all(out.datagram({}));
  REQUIRE(queue.size() == 0);
  out.clear();  // Clears the effects of the burst.
  out.datagram({});
  out.clear();  // Clears a batch without updates.

  const std::size_t before = allocations;
  queue_all();
  const bool kept = allocations == before;
  CHECK(kept == keeps);

  out.datagram({});
  CHECK(out.datagram({}).updates.capacity() == 0);
}
