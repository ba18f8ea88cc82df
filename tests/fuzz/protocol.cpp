// Well-formed packets with hostile contents, commands and the passing of time, in any order, to the
// protocol machine of one member. Names, numbers and addresses come from small sets, so that the
// inputs often refer to each other.
#include <fuzzer/FuzzedDataProvider.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "fuzz/fuzz_target.hpp"
#include "swim/protocol.hpp"
#include "wire/codec.hpp"

namespace lifering::fuzz {
namespace {

using namespace swim;
using namespace std::chrono_literals;

constexpr std::uint64_t usual_epoch = make_epoch(2, 1);

endpoint host(std::size_t number) {
  return endpoint::v4({10, 0, 0, static_cast<std::uint8_t>(number + 1)}, 7946);
}

record_fields usual_record(std::size_t number) {
  record_fields result;
  result.name = "m" + std::to_string(number);
  result.address = host(number);
  result.epoch = usual_epoch;
  result.incarnation = 1;
  return result;
}

config small_limits() {
  config settings;
  settings.limits.members = 8;
  settings.limits.tombstones = 16;
  settings.has_watches = true;
  return settings;
}

/// Turns the fuzzer's bytes into the values that packets are made of.
class generator {
 public:
  explicit generator(bytes_view input) : bytes_(input.data(), input.size()) {}

  bool is_used_up() { return bytes_.remaining_bytes() == 0; }
  std::size_t below(std::size_t limit) { return bytes_.ConsumeIntegral<std::uint8_t>() % limit; }
  bool flag() { return below(2) == 1; }

  /// One of the last few values of a list that is not empty.
  template <class Value>
  Value recent(const std::vector<Value>& list) {
    return list[list.size() - 1 - below(std::min<std::size_t>(list.size(), 6))];
  }

  /// Mostly small, sometimes at the edge of a window or of the type.
  std::uint64_t number() {
    const auto kind = below(256);
    if (kind < 240) return (kind + 1) % 8;
    return (kind < 248 ? max_incarnation : ~std::uint64_t{0}) - kind % 2;
  }
  std::uint32_t number32() { return static_cast<std::uint32_t>(number()); }

  std::string name() {
    const auto kind = below(32);
    if (kind == 31) return std::string(max_name, 'x');
    return "m" + std::to_string(kind < 24 ? kind % 6 : kind);
  }

  std::uint64_t epoch() {
    const auto kind = below(32);
    if (kind < 20) return usual_epoch;
    return kind < 30 ? make_epoch(kind % 5, 1 + kind % 2) : number();
  }

  endpoint address() {
    const auto kind = below(10);
    return kind < 8 ? host(kind) : kind == 8 ? endpoint::v4({127, 0, 0, 1}, 7946) : endpoint{};
  }

  record_ptr some_record() {
    record_fields result;
    result.name = name();
    result.address = address();
    result.epoch = epoch();
    result.incarnation = number();
    result.phase = static_cast<member_phase>(below(3));
    if (below(8) == 1) result.metadata.assign(max_metadata, 'm');
    if (below(8) == 1) result.broadcasts = number();
    return make_record(result);
  }

  std::vector<view_entry> entries() {
    std::vector<view_entry> result(below(4));
    for (auto& entry : result)
      entry = {some_record(), number(), static_cast<member_state>(below(4)), number32()};
    return result;
  }

  update some_update() {
    update result;
    result.kind = static_cast<update_kind>(below(4));
    if (result.kind == update_kind::alive) {
      result.record = some_record();
      result.incarnation = result.record->incarnation;
      return result;
    }
    result.name = name();
    result.epoch = epoch();
    result.incarnation = number();
    result.accuser = name();
    result.accuser_epoch = epoch();
    result.port_closed = flag();
    result.unreachable = flag();
    result.accuser_count = number32();
    result.has_exited = flag();
    return result;
  }

  /// `sequence` is one that the member has used lately, so that responses can match its requests.
  swim::body some_body(std::uint64_t sequence) {
    const auto receiver = hash_bytes("m0");
    // clang-format off
    switch (below(18)) {
      case 1: return ping{sequence, name(), epoch(), flag()};
      case 2: return ping_request{sequence, name(), epoch(), address(), number32()};
      case 3: return ack{sequence, flag(), number(), below(2)};
      case 4: return nack{sequence};
      case 5: return sync_request{flag(), flag()};
      case 6: return sync_reply{epoch()};
      case 7: return view_entries{entries(), flag()};
      case 8: return swim::rejection{static_cast<rejection_reason>(below(10)), "x"};
      case 9: return user_message{receiver, "x"};
      case 10: return view_compare{std::vector<std::uint64_t>(std::size_t{1} << below(8), 1)};
      case 11: return view_summary{1U << below(8), {0}, {hash_bytes(name())}, {number()}};
      case 12: return view_delta{entries(), {hash_bytes(name())}};
      case 13: return broadcast_pull{name(), epoch(), number()};
      case 14: return query_request{number(), receiver, "topic", "x"};
      case 15: return query_reply{sequence, flag(), "x"};
      case 16: return inspect_request{sequence};
      case 17: return inspect_reply{sequence, address(), flag()};
      default: return {};
    }
    // clang-format on
  }

 private:
  FuzzedDataProvider bytes_;
};

/// Acts as the driver of the member "m0", and checks its effects.
class harness {
 public:
  explicit harness(bytes_view input) : choose_(input) {
    if (choose_.below(4) == 3) return;  // The member starts alone.
    std::vector<record_ptr> view;
    for (std::size_t i = 0; i < 4; ++i)
      view.push_back(make_record(usual_record(i)));
    member_.adopt_view(now_, view);
  }

  void run() {
    while (!choose_.is_used_up()) {
      const auto kind = choose_.below(16);
      if (kind < 5) {
        if (make_packet()) handle(packet_received{choose_.address(), packet_, choose_.flag()});
      } else if (kind < 10) {
        use_stream();
      } else if (kind < 13) {
        issue_command();
      } else {
        pass_time();
      }
    }
  }

 private:
  /// Makes `packet_` by way of the codec, and returns false if the codec would have rejected it.
  bool make_packet() {
    packet generated;
    generated.from.name = choose_.name();
    generated.from.epoch = choose_.epoch();
    generated.from.ring_incarnation = choose_.number();
    generated.from.view_digest = choose_.flag() ? member_.view_digest() : 1;
    generated.from.ring_fingerprint = choose_.below(2);
    generated.from.is_starting = choose_.flag();
    generated.from.known_members = choose_.number32();
    generated.body = choose_.some_body(choose_.recent(sequences_));
    for (auto count = choose_.below(4); count > 0; --count)
      generated.updates.push_back(choose_.some_update());
    if (choose_.below(8) == 1) {
      generated.broadcasts.push_back({choose_.name(), choose_.epoch(), choose_.number(),
                                      std::string(choose_.flag() ? 3000 : 1, 'b')});
    }
    std::vector<std::uint8_t> bytes;
    codec_.encode(generated, bytes);
    return codec_.decode(bytes, packet_) == wire::decode_error::none;
  }

  void use_stream() {
    const auto kind = choose_.below(8);
    if (kind == 0 || streams_.empty()) {
      streams_.push_back(stream_id{accepted_stream_bit | ++last_id_});
      return handle(stream_accepted{streams_.back(), choose_.address(), 1});
    }
    const auto stream = choose_.recent(streams_);
    if (kind == 1) {
      constexpr errc errors[] = {errc::timed_out, errc::unreachable, errc::wrong_cluster};
      std::erase(streams_, stream);
      handle(stream_ended{stream, choose_.flag() ? std::error_code() : errors[choose_.below(3)]});
    } else if (connecting_.erase(stream) > 0) {
      handle(stream_opened{stream, 1});
    } else if (make_packet()) {
      handle(stream_received{stream, packet_});
    }
  }

  void issue_command() {
    const command_id id{++last_id_};
    const auto phase = static_cast<member_phase>(choose_.below(3));
    // clang-format off
    switch (choose_.below(12)) {
      case 0: return handle(port_closed{choose_.address()});
      case 1: return handle(send_command{id, "", false, "x"});
      case 2: return handle(query_command{id, {"topic", "x"}, 2s});
      case 3: return handle(respond_command{choose_.recent(query_ids_), "x"});
      case 4: return handle(inspect_command{id, host(choose_.below(8))});
      case 5: return handle(join_command{id, {"seed"}, 5s});
      case 6: return handle(seed_resolved{"seed", {host(choose_.below(8))}, {}});
      case 7: return handle(leave_command{id, 1s});
      case 8: return handle(force_leave_command{id, choose_.name()});
      case 9: return handle(agree_command{id, 1s});
      case 10: return handle(send_command{id, choose_.name(), choose_.flag(), "x"});
      default: return handle(update_command{id, {}, phase, {}, {}});
    }
    // clang-format on
  }

  void pass_time() {
    for (auto count = 1 + choose_.below(16); count > 0; --count) {
      if (member_.next_deadline() == base::never) return;
      now_ = std::max(now_, member_.next_deadline());
      member_.advance(now_, effects_);
      execute_effects();
    }
  }

  void handle(const any_input& input) {
    member_.handle(now_, input, effects_);
    execute_effects();
  }

  void execute_effects() {
    for (const effect& each : effects_.list())
      std::visit([this](const auto& one) { execute(one); }, each);
    effects_.clear();
    const auto& limits = member_.settings().limits;
    // Our own member is not counted: it rejoins even to a full table.
    view_entry own;
    LIFERING_CHECK(member_.find_member("m0", own));
    LIFERING_CHECK(member_.present_members() - (own.present() ? 1 : 0) <= limits.members);
    LIFERING_CHECK(member_.tombstones() <= limits.tombstones);
  }

  /// Whatever the member has received, its peers must be able to decode what it sends.
  void check_sent(const packet& sent) {
    std::vector<std::uint8_t> bytes;
    codec_.encode(sent, bytes);
    packet read;
    LIFERING_CHECK(codec_.decode(bytes, read) == wire::decode_error::none);
    const auto note_sequence = [this](const auto& content) {
      if constexpr (requires { content.sequence; }) sequences_.push_back(content.sequence);
    };
    std::visit(note_sequence, sent.body);
  }

  void execute(const send_datagram& send) {
    const packet& sent = effects_.packet_at(send.packet);
    LIFERING_CHECK(size_bound(sent) <= member_.settings().limits.datagram);
    check_sent(sent);
  }
  void execute(const send_frame& send) { check_sent(effects_.packet_at(send.packet)); }
  void execute(const open_stream& open) {
    streams_.push_back(open.stream);
    connecting_.insert(open.stream);
  }
  void execute(const close_stream& close) { std::erase(streams_, close.stream); }
  void execute(const query_received& query) { query_ids_.push_back(query.query_id); }
  void execute(const completed& done) { LIFERING_CHECK(completed_.insert(done.command).second); }
  void execute(const auto&) {}

  generator choose_;
  base::time_point now_{1000s};
  protocol member_{small_limits(), usual_record(0), base::rng(1), now_};
  wire::codec codec_{"fuzz"};
  packet packet_;
  effects effects_;
  std::vector<std::uint64_t> sequences_{0};
  std::vector<std::uint64_t> query_ids_{0};
  std::vector<stream_id> streams_;
  std::set<stream_id> connecting_;
  std::set<command_id> completed_;
  std::uint64_t last_id_ = 0;
};

}  // namespace

void run(bytes_view input) {
  harness(input).run();
}

}  // namespace lifering::fuzz
