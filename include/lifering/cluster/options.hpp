// The settings of a cluster object: a plain struct with defaults.
//
// Most programs set `name`, `cluster`, `bind`, `seeds` and `service`, and leave the rest alone:
//
//     lifering::options options;  // Or a preset: options::lan(), wan() or local().
//     options.name = "cache-1";
//     options.cluster = "shop";
//     options.bind = "10.0.0.1:7946";
//     options.seeds = {"10.0.0.1:7946", "10.0.0.2:7946"};
//     options.service = "10.0.0.1:8080";
//
// If you use designated initializers, C++ requires the order in which the fields are declared
// below. The constructor of `cluster` calls validate(), and throws if that finds a problem.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lifering/cluster/member.hpp>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <lifering/ring.hpp>
#include <lifering/ring/claims.hpp>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering {

class cluster;    // <lifering/cluster.hpp>
class keyring;    // <lifering/cluster/keyring.hpp>
class transport;  // <lifering/cluster/transport.hpp>

/// The timing of the protocol. Give all members the same values, except during a rollout, because
/// each member judges its peers by its own settings.
struct protocol_options {
  /// Once in each interval, every member probes one other member, in a shuffled order. On average
  /// a dead member is therefore probed within one interval, whatever the size of the cluster.
  /// Halving the interval halves that time and doubles the idle traffic. 10 ms to 1 min.
  ///
  /// To save wake-ups, probes start only when the machine's monotonic clock is at a multiple of a
  /// fifth of the interval. Several members on one machine then wake it at the same moments.
  std::chrono::milliseconds probe_interval{500};

  /// How long a direct ping may take before other members are asked to try. Below probe_interval;
  /// set it above the 99th percentile of the round trip. The ping itself is repeated sooner, after
  /// twice the round trip measured to that peer. A peer that is known to be slower gets more time.
  std::chrono::milliseconds probe_timeout{200};

  /// How many members are asked for an indirect probe after an unanswered ping. 0 to 16.
  unsigned indirect_probes = 3;

  /// Sets the shortest time for which a member is suspected before it is declared failed:
  /// suspicion_multiplier x max(1, log10(members)) x probe_interval. That time applies when enough
  /// other members suspect it too. 1 to 100. Raise it if whole networks stall for seconds.
  unsigned suspicion_multiplier = 2;

  /// If no other member confirms a suspicion, it lasts this many times as long as the shortest one
  /// (memberlist's SuspicionMaxTimeoutMult). 1 to 100.
  unsigned suspicion_stretch = 6;

  /// A host that is silent for no longer than this, as in a live migration, is not declared failed.
  /// A host that stays silent and accepts no connection is known to all members as failed about
  /// half a second after this time. It does not delay the detection of a crashed process on a
  /// running host, because that host reports the closed port. 0 to 1 h.
  std::chrono::milliseconds tolerated_outage{2000};

  /// While there are updates to spread, a member sends them to `gossip_peers` random members once
  /// in each interval. A failure, a leave or a refutation is sent at once the first time. The
  /// interval is 1 ms to 1 min, and the number of peers 1 to 100.
  std::chrono::milliseconds gossip_interval{200};
  unsigned gossip_peers = 3;

  /// Each member sends an update multiplier x ceil(log10(members + 1)) times. 1 to 100.
  unsigned retransmit_multiplier = 4;

  /// How often a member compares its whole view with that of a random peer, to repair what gossip
  /// has missed (anti-entropy). Above 32 members the interval grows with log2 of their number.
  /// 100 ms to 1 day, or 0 for never. In addition, every probe carries a hash of the sender's view,
  /// and two members whose hashes differ compare their views without waiting for this interval.
  std::chrono::milliseconds push_pull_interval{30000};

  /// The time limit for one exchange over TCP, such as a join or a reliable message. These
  /// connections are called streams, since a custom transport may replace TCP. 10 ms to 10 min.
  std::chrono::milliseconds stream_timeout{10000};

  /// How long failed and left members are remembered. At least 10 probe intervals; at most 7 days.
  std::chrono::milliseconds tombstone_time{std::chrono::hours{24}};

  /// How long a failed or left member counts as missing, unless a new member replaces it sooner.
  /// Raise it if hosts that reboot must hold up `lifering rolling` for longer. 0 to 7 days, in
  /// whole seconds.
  std::chrono::milliseconds missing_time{std::chrono::minutes{1}};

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
  /// TCP connections that are open at once, 4 to 10,000. Incoming connections may use three
  /// quarters of this number, so that we can always open our own. Connections from hosts without a
  /// known member may use five eighths, so that they can't lock members out.
  std::size_t streams = 192;
  /// Streams that one source (an IPv4 address or an IPv6 /64) may have open to us, 1 to 10,000.
  /// Members behind one address share the limit. Keep it well below `streams`, so that one host
  /// can't use up all streams.
  std::size_t streams_per_source = 64;

  /// Bytes of messages waiting for the application, each counted as its payload plus 128. 64 KiB to
  /// 1 GiB. A direct or broadcast message that doesn't fit is dropped and counted; a reliable one
  /// is refused, and its sender gets errc::busy.
  std::size_t message_queue = std::size_t{16} << 20;

  friend bool operator==(const limit_options&, const limit_options&) = default;
};

/// How a member reacts to monitor::set_health(). Probes show only that the process runs, but its
/// disk may be full. A member whose application is unhealthy stays in the cluster, and gives its
/// keys away until the application is healthy again.
///
/// Moving keys is expensive, so there are two delays. A short fault moves nothing, and a fault that
/// comes and goes moves the keys at most once in `bad_for + good_for`.
///
/// Report only faults of this process or its machine. If you report a fault that all members share,
/// such as a database that is down, all of them give their keys away and no key has an owner.
struct health_options {
  /// The keys are given away after reports have been bad for this long. 0 to 1 day; set it above
  /// the length of faults that a request survives.
  std::chrono::milliseconds bad_for{3000};

  /// The keys are taken back after reports have been good for this long. 0 to 1 day; set it well
  /// above `bad_for`.
  std::chrono::milliseconds good_for{10000};
};

/// How important a log line is, in rising order. As `options::level`, `off` silences the log.
enum class log_level : std::uint8_t { debug, info, warning, error, off };

LIFERING_API std::string_view to_string(log_level level) noexcept;

/// Receives one log line without a newline. It is called on the thread "lifering-log", one call at
/// a time, and must not call into the cluster object. If it throws, the line is lost.
///
/// The sink may block, and the protocol never waits for it. Up to 256 KiB of lines are queued
/// meanwhile; further lines are dropped, and counted in the metric `log_lines_dropped`.
///
/// stop() and the cluster's destructor wait up to 2 s for the queued lines, and no call begins
/// after the destructor has returned. The destructor also waits for a call that is running, unless
/// that call has lasted for 2 s. It then continues on its own, and the sink object lives until it
/// returns. So a sink that can block for that long must own what it uses, for example by capturing
/// a std::shared_ptr instead of a reference.
using log_sink = std::function<void(log_level, std::string_view)>;

/// The type of `options::control`. Assign a string to it. The conversion from a string is defined
/// in the library lifering::control, so if the linker misses `control_address::control_address`,
/// link that library.
class LIFERING_API control_address {
 public:
  control_address() = default;
  /// From `IP:PORT` or the path of a Unix socket. The text is checked by cluster::start().
  control_address(std::string text);
  control_address(const char* text) : control_address(std::string(text)) {}

  /// The address as it was given, or empty.
  const std::string& text() const noexcept { return text_; }

  /// Internal. cluster::start() calls it to start the HTTP server, which runs while `server` lives.
  std::optional<problem> open(cluster& member, std::shared_ptr<void>& server) const {
    return text_.empty() ? std::nullopt : open_(member, server);
  }

 private:
  std::string text_;
  std::optional<problem> (*open_)(cluster&, std::shared_ptr<void>&) = nullptr;
};

inline std::string to_string(const control_address& address) {
  return address.text();
}

/// All settings of a member. `name` and `cluster` are required; the others have defaults.
struct LIFERING_API options {
  // Identity and addresses.

  std::string name{};     ///< Required. 1 to 255 bytes, unique in the cluster, kept over restarts.
  std::string cluster{};  ///< Required. 1 to 64 bytes; packets of other clusters are dropped.

  /// `IP:PORT` or `[IPV6]:PORT` to listen on, UDP and TCP. Port 0 lets the system choose. The
  /// default, [::], stands for all IPv6 and IPv4 addresses of the host, and works on a host that
  /// has only one of the two. 0.0.0.0 stands for its IPv4 addresses; start() refuses it on a host
  /// that has only IPv6 addresses.
  std::string bind = "[::]:7946";

  /// `IP:PORT` or `HOST:PORT` at which peers reach us, if that differs from `bind`, as behind NAT.
  /// The port defaults to the bound one. start() resolves a host name once, and waits for that.
  /// An IPv6 address needs brackets only if a port follows. Wildcard, multicast and broadcast
  /// addresses are refused.
  ///
  /// If this is empty, we advertise the bound address. If that is a wildcard (0.0.0.0 or [::]), we
  /// advertise the local address of the route to the seeds. With a wildcard bind, if our host later
  /// loses the address that we chose or resolved, we choose a new one and tell the peers.
  ///
  /// A seed probes this address before it admits us. If it gets no answer within about five
  /// seconds, join() fails with errc::invalid_address.
  std::string advertise{};

  /// Members through which start() joins the cluster. One running seed is enough, and up to 32 are
  /// tried at once. Our own address is skipped, so all members can have the same list. A seed is:
  ///   - `IP:PORT` or `[IPV6]:PORT`;
  ///   - `HOST:PORT`, which stands for all addresses of that name, and is looked up again for later
  ///     attempts;
  ///   - `srv:NAME`, or a name such as `_lifering._udp.example.com`, which stands for the targets
  ///     of its SRV records.
  /// Without a port, 7946 is used. If the list is empty, we stay alone until another member joins
  /// us or you call join().
  std::vector<std::string> seeds{};

  /// A file in which we keep the addresses of up to 64 peers. After a restart we try them beside
  /// the seeds until we have joined, so that we can join even if all seeds are down. Give each
  /// member a file of its own. Empty: no file.
  ///
  /// A separate thread replaces the file atomically, within 2 s of a change and at most every 2 s;
  /// the destructor waits for that thread. A file that is missing, truncated, out of date or from
  /// another cluster does no harm.
  std::string peers_file{};

  /// The networks from which we accept packets and connections, such as `10.0.0.0/8`,
  /// `2001:db8::/32` or a single address. Everything else is dropped unread, and counted. We also
  /// ignore gossip about members whose addresses are outside these networks, so give all members
  /// the same list. TCP clients of `control` must be in the list too, also those on loopback,
  /// except for GET /ready. Empty: every network.
  std::vector<std::string> allow{};

  /// Carries packets and streams instead of the library's sockets; see
  /// lifering/cluster/transport.hpp. The transport decides our address and takes `bind` as a hint.
  /// Seeds, `advertise` and `allow` refer to its addresses. Null: sockets.
  std::shared_ptr<lifering::transport> transport{};

  /// `IP:PORT` (IPv4) of the name server to ask for the names of seeds and for SRV records. Without
  /// a port, the usual port 53 is used. If this is empty, host names are resolved by the system
  /// (getaddrinfo), and SRV records come from the servers of /etc/resolv.conf.
  std::string name_server{};

  // Encryption and authentication.

  /// The keys with which packets are encrypted; see <lifering/cluster/keyring.hpp>. If null,
  /// nothing is encrypted, and encrypted packets are dropped. With a keyring, every datagram
  /// reserves room for encryption even in mode `off`, so that the mode can be changed at run time.
  std::shared_ptr<keyring> keys{};

  // What peers learn about us.

  std::string service{};      ///< See member::service. Up to 255 bytes.
  service_map services{};     ///< Further addresses by name; see service_map for the limits.
  std::string zone{};         ///< See member::zone. Up to 64 bytes. It can't be changed later.
  std::string metadata{};     ///< See member::metadata. Up to 512 bytes.
  lifering::weight weight{};  ///< See member::weight. 0, or 0.01 to 1000000.

  /// Set it to `joining` if the application must warm up: we then own no keys until serve().
  member_phase phase = member_phase::serving;

  /// Slow start: whenever we begin to serve, as after start() or serve(), we take a tenth of our
  /// weight, and raise it in equal steps until we have all of it after this time. Keys move only to
  /// us meanwhile, and pins apply at once. member::weight shows the current step. 0 (off), or
  /// 100 ms to 1 day.
  std::chrono::milliseconds warm_up{0};

  /// The keys that are pinned to this member from its start, such as `{{"big-tenant"}}`; see
  /// <lifering/ring/claims.hpp>. routing::pin() and unpin() can change them while the process runs.
  /// They apply again at every start, except for a key that has been pinned to another member.
  std::vector<pinned_key> pins{};

  /// Whether this member takes only the keys that are pinned to it, on every ring.
  bool dedicated = false;

  /// A file in which we keep the keys that routing::pin() has pinned to this member, and whether
  /// routing::dedicate() has dedicated it, so that both survive a restart. They apply in addition
  /// to `pins` and `dedicated`. Give each member a file of its own. Empty: no file.
  ///
  /// A separate thread replaces the file atomically before those calls return. If the file can't be
  /// written, we log a warning. If it is damaged or belongs to another member, we log a warning and
  /// start without its pins, and the next change of a pin replaces it.
  std::string pins_file{};

  /// Whether we own keys before we have joined another member. True suits a cache, which is useful
  /// without peers. Choose false if a member that can't reach its seeds must not take all keys. Our
  /// phase then stays `joining` until we have joined once, or have founded a new cluster. We found
  /// one when all seeds have led only to ourselves for five seconds (or ten probe intervals, if
  /// that is less), however late that begins. The first member of a new cluster with several seeds
  /// therefore owns nothing until a second member has started.
  ///
  /// This protects only the start. It does not keep two members from owning one key during a later
  /// partition, so the ring alone is not a lock. <lifering/ownership.hpp> gives a key one holder.
  bool serve_alone = true;

  /// The number of members with which a new cluster begins, as in Consul. Our phase stays `joining`
  /// until that many members with a weight above 0 are present, ourselves included, or until we
  /// have joined a cluster that is serving already. Later the cluster may shrink below this number,
  /// and then goes on serving, though `lifering status` no longer calls it well.
  /// Unless it is 0, it replaces the rules for the start that `serve_alone` describes.
  ///
  /// Give all members the same value. More than half of your planned size rules out that two groups
  /// found a cluster each. 0 (off) to `limits.members`.
  unsigned bootstrap_expect = 0;

  /// The algorithm that assigns keys to members; see <lifering/ring/placement.hpp>. It must be the
  /// same on all members. A seed refuses a member with another placement.
  placement_options placement{};

  protocol_options protocol{};  ///< Intervals and timeouts.
  limit_options limits{};       ///< Sizes of packets, tables and queues.

  health_options health{};  ///< When an unhealthy application gives its keys away.

  /// What we do when no peer answers any more. If false, we assume that the fault is ours, keep the
  /// ring as it is, and declare no peer failed. If true, we declare all peers failed after the
  /// longest suspicion time, and then own every key.
  bool take_all_when_isolated = false;

  /// Where this member answers HTTP, for the `lifering` program, curl, Prometheus, probes and
  /// browsers: `IP:PORT`, or the path of a Unix socket, which contains a `/` or ends in `.sock`.
  /// start() checks and opens it, and the destructor closes it. Needs the library
  /// lifering::control; see <lifering/control.hpp>. Empty: nowhere.
  control_address control{};

  /// The named ring that a request to `control` means if it names none. Set it if the application
  /// places all its keys by one named ring, so that operators and outside clients are not answered
  /// from a ring that it doesn't use. It doesn't affect cluster::ring(). Empty: the main ring.
  std::string control_ring{};

  /// The secret that a TCP client of `control` needs for everything but GET /ready and GET
  /// /metrics, also on loopback. It has 16 to 255 visible ASCII characters, which should be random.
  /// It travels unencrypted. If this and `control_read_token` are empty, clients on loopback may do
  /// everything, and other hosts get only those two routes.
  std::string control_token{};

  /// A second token, for dashboards and for people who only watch: it opens the GET routes, and
  /// none that changes anything. It has the form of `control_token`, and must differ from it.
  std::string control_read_token{};

  // Logging.
  log_level level = log_level::info;  ///< Lines below this level are not logged.
  log_sink log{};                     ///< Default: lines on stderr.

  /// The preset for one data centre, with round trips of a few milliseconds. Equal to the defaults.
  static options lan();
  /// The preset for members on several continents, with round trips of up to a second.
  static options wan();
  /// The preset for members on one machine, as in tests. It probes often, but tolerates that a
  /// process on a busy machine does not run for most of a second.
  static options local();

  /// Returns the first option that is out of range or conflicts with another, or nothing if all are
  /// valid. Does not use the network.
  [[nodiscard]] std::optional<problem> validate() const;
};

/// Reads the environment variables of `lifering-agent` over `defaults`. Its `--help` lists them
/// all: the flag `--key-file` is LIFERING_KEY_FILE, and so on. A service usually needs these:
///
///     LIFERING_NAME, LIFERING_CLUSTER   `name` and `cluster`; required unless `defaults` has them
///     LIFERING_JOIN                     `seeds`, with commas between them
///     LIFERING_BIND, LIFERING_ADVERTISE, LIFERING_SERVICE, LIFERING_CONTROL   the addresses
///     LIFERING_KEY_FILE                 a file with the encryption keys
///     LIFERING_CONTROL_TOKEN, LIFERING_READ_TOKEN   `control_token` and `control_read_token`
///
/// An empty variable counts as not set. The phase of the result is always `joining`, for
/// cluster::serve_when_joined(). The placements of <lifering/compat.hpp> must be set in code.
///
/// Throws std::system_error with errc::invalid_option, which names the wrong value, or a file that
/// can't be used. Link lifering::control for this function.
LIFERING_API options options_from_environment(options defaults = {});

/// Checks how a seed is written, without looking it up. Returns nothing if it is valid.
[[nodiscard]] LIFERING_API std::optional<problem> validate_seed(std::string_view text);

/// These texts summarise the main settings. They never contain a key or a token.
LIFERING_API std::string to_string(const protocol_options& timing);
LIFERING_API std::string to_string(const limit_options& limits);
LIFERING_API std::string to_string(const health_options& health);
LIFERING_API std::string to_string(const options& settings);

}  // namespace lifering
