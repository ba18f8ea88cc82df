// Everything that can be set before a cluster object starts: a plain struct with defaults.
//
// Most programs set `name`, `cluster`, `bind` and `service`, start from a preset and
// leave the rest alone:
//
//     auto options = lifering::options::lan();
//     options.name = "cache-1";
//     options.cluster = "shop";
//     options.bind = "10.0.0.1:7946";
//
// All durations are kept to the millisecond. `validate()` says what is wrong and what would be
// right; the cluster object calls it too.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/error.hpp>
#include <lifering/member.hpp>
#include <lifering/ring.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

class cluster;    // <lifering/cluster.hpp>
class keyring;    // <lifering/keyring.hpp>
class transport;  // <lifering/transport.hpp>

/// The timing of the protocol. Give all members the same values: each applies its own to its peers.
struct protocol_options {
  /// Every member probes one other per interval, in shuffled rounds. A dead member is probed first
  /// after one interval in the mean, whatever the size of the cluster. 10 ms to 1 min. Halving it
  /// halves the detection time and doubles the idle traffic. Probes begin on fifths of it by the
  /// machine's monotonic clock, so that members on one machine wake it together.
  std::chrono::milliseconds probe_interval{500};

  /// How long a direct ping may take before other members are asked to try. Below probe_interval;
  /// set it above the 99th percentile of the round trip. The wait shortens by itself towards four
  /// times the measured round trip, never below a tenth of this value.
  std::chrono::milliseconds probe_timeout{200};

  /// How many members are asked for an indirect probe after an unanswered ping. 0 to 16.
  unsigned indirect_probes = 3;

  /// Shortest suspicion: multiplier x max(1, log10(members)) x probe_interval, reached when enough
  /// members suspect independently. 1 to 100; raise it where whole networks stall for seconds.
  unsigned suspicion_multiplier = 2;

  /// Longest suspicion, which applies when no other member confirms it, as a multiple of the
  /// shortest (memberlist's SuspicionMaxTimeoutMult). 1 to 100.
  unsigned suspicion_stretch = 6;

  /// A host that is silent for no longer than this, as in a failover or a live migration, is not
  /// declared failed. One that stays silent, and accepts no connection, is known to all as failed
  /// about half a second later than this. A crash on a running host is found sooner whatever is set
  /// here, since the host reports the closed port. 0 to 1 h.
  std::chrono::milliseconds tolerated_outage{2000};

  /// Queued updates are sent to `gossip_peers` random members every interval; failures, leaves and
  /// refutations are first sent at once. 1 ms to 1 min; 1 to 100 peers.
  std::chrono::milliseconds gossip_interval{200};
  unsigned gossip_peers = 3;

  /// Each member sends an update multiplier x ceil(log10(members + 1)) times. 1 to 100.
  unsigned retransmit_multiplier = 4;

  /// The interval of anti-entropy with a random peer, scaled with log2 of the cluster's size above
  /// 32 members. 100 ms to 1 day. With 0, views are only compared when the digests on probes
  /// differ.
  std::chrono::milliseconds push_pull_interval{30000};

  /// Deadline of one stream operation (join, view exchange, probe by stream). 10 ms to 10 min.
  std::chrono::milliseconds stream_timeout{10000};

  /// How long failed and left members are remembered. At least 10 probe intervals; at most 7 days.
  std::chrono::milliseconds tombstone_time{std::chrono::hours{24}};

  /// Flap damping. A member that fails twice within five times this duration stays out of the ring
  /// for this long after it is back. Each further failure doubles the time, up to 16 times.
  /// Restarts don't count, nor do failures of a quarter of the cluster at once. 0 (off), or 1 s to
  /// 1 h.
  std::chrono::milliseconds hold_down{std::chrono::minutes{1}};

  friend bool operator==(const protocol_options&, const protocol_options&) = default;
};

/// Bounds on the memory and sockets that input from the network can take up.
struct limit_options {
  std::size_t datagram = 1400;    ///< Bytes of UDP payload, 512 to 65507. Below the path's MTU.
  std::size_t members = 16384;    ///< Present members, 2 to 1,000,000.
  std::size_t tombstones = 4096;  ///< Failed and left members remembered, 16 to 1,000,000.
  /// Streams open at once, 4 to 10,000. Others may open three quarters of them, hosts that aren't
  /// at a member's address five eighths.
  std::size_t streams = 192;
  /// Streams that one source (an IPv4 address or an IPv6 /64) may have open to us, 1 to 10,000.
  /// Members behind one address share the limit. Keep it well below `streams`, so that one host
  /// can't use up all streams.
  std::size_t streams_per_source = 64;
  std::size_t event_queue = 4096;  ///< Events waiting for the application, 16 to 1,000,000.

  /// Bytes of the rings that waiting ring events hold; beyond it the newest ring events are merged.
  /// 0 to 2 GiB. The default is some 120 rings of the default placement.
  std::size_t ring_queue = std::size_t{64} << 20;

  /// Bytes of messages waiting for the application, each counted as its payload plus 128. 64 KiB to
  /// 1 GiB. A direct or broadcast message that doesn't fit is dropped and counted; a reliable one
  /// is refused, and its sender gets errc::busy.
  std::size_t message_queue = std::size_t{16} << 20;

  friend bool operator==(const limit_options&, const limit_options&) = default;
};

/// The application's own health, which probes don't show: its disk may be full, its database gone.
/// An unhealthy member drains: it stays in the cluster and gives its keys away until it is healthy
/// again.
///
/// Moving keys is expensive, hence the two delays: a short fault moves nothing, and a flapping one
/// moves keys at most once in `bad_for + good_for`. When all members are unhealthy, no key has an
/// owner; so report faults of this process and its machine, not of something that all members
/// share.
struct health_options {
  /// Returns whether the application is healthy. Called every `interval` on the listeners' thread,
  /// so a blocked listener delays it unnoticed. An exception counts as false; so does a call that
  /// takes longer than `interval`, until it returns. If empty, only cluster::set_health() reports.
  std::function<bool()> check{};

  /// From the end of one call of `check` to the next. 10 ms to 1 h.
  std::chrono::milliseconds interval{1000};

  /// The keys are given away after reports have been bad for this long. 0 to 1 day; set it above
  /// the length of faults that a request survives.
  std::chrono::milliseconds bad_for{3000};

  /// The keys are taken back after reports have been good for this long. 0 to 1 day; set it well
  /// above `bad_for`.
  std::chrono::milliseconds good_for{10000};
};

enum class log_level : std::uint8_t { debug, info, warning, error, off };

LIFERING_API std::string_view to_string(log_level level) noexcept;

/// Receives one log line without a newline. Called from the library's threads, one call at a time;
/// must not call into the cluster object. The protocol waits for the sink, so it should not block.
/// If it throws, the line is lost.
using log_sink = std::function<void(log_level, std::string_view)>;

/// The value of `options::control`, made from a text. That conversion is defined in the library
/// lifering::control: if the linker misses `control_address::control_address`, link that library.
class LIFERING_API control_address {
 public:
  control_address() = default;
  control_address(std::string text);
  control_address(const char* text) : control_address(std::string(text)) {}

  const std::string& text() const noexcept { return text_; }

  /// For cluster::start(): opens the address, which is served for as long as `server` is held.
  std::optional<problem> open(cluster& member, std::shared_ptr<void>& server) const {
    return text_.empty() ? std::nullopt : open_(member, server);
  }

 private:
  std::string text_;
  std::optional<problem> (*open_)(cluster&, std::shared_ptr<void>&) = nullptr;
};

struct LIFERING_API options {
  // Identity and addresses.

  std::string name{};     ///< Required. 1 to 255 bytes, unique in the cluster, kept over restarts.
  std::string cluster{};  ///< Required. 1 to 64 bytes; packets of other clusters are dropped.

  /// `IP:PORT` or `[IPV6]:PORT` to listen on, UDP and TCP. Port 0 lets the system choose. Default:
  /// every IPv4 interface, port 7946.
  std::string bind = "0.0.0.0:7946";

  /// `IP:PORT` or `HOST:PORT` at which peers reach us, if that differs from `bind`, as behind NAT.
  /// The port defaults to the bound one. start() resolves a host name once, and waits for that. If
  /// empty, the bound address is advertised; for 0.0.0.0 or [::] that is the local address of the
  /// route to the seeds. With such a bind, a member whose host loses a chosen or resolved address
  /// chooses again. Seeds probe the address before they admit us: if it doesn't answer within some
  /// five seconds, join() fails with invalid_address. Unspecified, multicast and broadcast
  /// addresses are refused.
  std::string advertise{};

  /// A file that keeps the addresses of up to 64 peers over a restart. join() tries them beside the
  /// seeds, which may be retired or down. It is replaced atomically within 2 s of a change and at
  /// most every 2 s, on a thread for which the destructor waits. Give each member its own. A file
  /// that is missing, truncated, old or of another cluster does no harm. Empty: no file.
  std::string peers_file{};

  /// Networks whose packets and connections are heard, as `10.0.0.0/8`, `2001:db8::/32` or an
  /// address alone; all else is dropped and counted before it is read, and no member whose address
  /// lies elsewhere is admitted through us. Empty: every network. Give all members the same list.
  std::vector<std::string> allow{};

  /// Carries packets and streams instead of the library's sockets; see lifering/transport.hpp. The
  /// transport decides our address and takes `bind` as a hint. Seeds, `advertise` and `allow` refer
  /// to its addresses. Null: sockets.
  std::shared_ptr<lifering::transport> transport{};

  /// `IP:PORT` (IPv4) of the name server to ask for names and SRV records, instead of the system's
  /// configuration (/etc/hosts, resolv.conf, nsswitch.conf). Port 53 if none is given. Empty: the
  /// system's. Where the C library is musl (Alpine), names aren't found with any other.
  std::string name_server{};

  // Encryption and authentication.

  /// The keys that packets are encrypted with, and how; see lifering/keyring.hpp. Null: nothing is
  /// encrypted, and encrypted packets are dropped. With a keyring, in every mode, a datagram has
  /// 113 bytes less to fill, so that the mode can be changed at run time.
  std::shared_ptr<keyring> keys{};

  // What peers learn about us.

  std::string service{};      ///< See member::service. Up to 255 bytes.
  service_map services{};     ///< Further addresses by name; see service_map for the limits.
  std::string zone{};         ///< Failure domain, up to 64 bytes. Fixed while the object lives.
  std::string metadata{};     ///< Up to 512 bytes.
  lifering::weight weight{};  ///< Share of the ring, relative to other members.
  member_phase phase = member_phase::serving;  ///< `joining`: own nothing until ready().

  /// Whether we own keys before we have joined another member. True suits a cache, which is useful
  /// without peers. False suits tenants or locks, where two owners are worse than none: our phase
  /// is `joining` until our connectivity has been `joined` once, or until a join() has found no
  /// seed but ourselves, which founds a new cluster. So the first member of a new cluster whose
  /// seed list names others too owns nothing until a second member has started.
  bool serve_alone = true;

  // The rule that assigns keys to members. Members that differ here refuse each other.
  placement_options placement = placement_options::slots();

  // How the protocol runs.
  protocol_options protocol{};
  limit_options limits{};

  /// Coalesces ring changes, so that many failures at once cause few rings. The first change after
  /// a quiet period is published at once; changes within this time after it are published together.
  /// Our own changes and completed operations never wait. If a build takes more than a tenth of
  /// this time, the next one also waits until changes pause for a third of it, but no longer than
  /// ten builds or ten times this. 0 to 10 s; 0 publishes every change.
  std::chrono::milliseconds ring_gather{300};

  /// How long cluster::previous_owner() remembers a replaced ring. At most eight rings are kept,
  /// 0.5 MB each with the default placement. 0 (none) to 1 h.
  std::chrono::milliseconds previous_owner_time{10000};

  health_options health{};

  /// What a member does when no peer answers any more: keep the ring and declare no peer failed
  /// (false), or declare all failed after the longest suspicion and own every key (true).
  bool take_all_when_isolated = false;

  /// Where this member answers HTTP, for the `lifering` program, curl, Prometheus, probes and
  /// browsers: `IP:PORT`, or the path of a Unix socket, which contains a `/` or ends in `.sock`.
  /// start() checks and opens it, and the destructor closes it. Needs the library
  /// lifering::control; lifering/control.hpp says who may ask what. Empty: nowhere.
  control_address control{};

  /// The secret that opens all of `control` to other hosts: up to 255 visible ASCII characters, of
  /// which 20 random ones are enough. It travels unencrypted. Empty: they get /ready and /metrics.
  std::string control_token{};

  // Logging.
  log_level level = log_level::info;
  log_sink log{};  ///< Default: lines on stderr.

  /// One data centre: round trips of a few milliseconds. The defaults.
  static options lan();
  /// Across continents: round trips up to a second.
  static options wan();
  /// One machine or a test: loopback round trips; processes may wait most of a second for a core.
  static options local();

  /// The first option that is out of range or conflicts with another, if any. Thread-safe.
  std::optional<problem> validate() const;
};

}  // namespace lifering
