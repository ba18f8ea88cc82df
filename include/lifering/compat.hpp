// Placements that agree with other systems. With them, a ring names the same owner for every key as
// nginx, HAProxy, a memcached client, Envoy, Redis Cluster or a Kafka producer does. This is a
// separate library: link `lifering::compat`, or `lifering-compat` with pkg-config.
//
//     lifering::compat::haproxy proxy;                     // hash-type consistent
//     lifering::hash_ring ring{proxy.placement()};
//     ring.assign({{"10.0.0.1:80"}, {"10.0.0.2:80"}});
//     ring.owner("user:12345");                            // the server that HAProxy chooses
//
// A placement can also be given as text, for example on a command line:
//
//     lifering::hash_ring ring{lifering::compat::parse("haproxy:hash=crc32,avalanche=on")};
//
// We call these foreign placements. Views, snapshots, replicas, diff() and clusters work with them
// as with lifering's own, but they inherit the weaknesses of the other system:
//   - Adding or removing one node may move keys between other nodes. This happens with weighted
//     ketama, envoy_ring, maglev, and every method that takes a hash modulo the number of servers.
//   - A node may get no keys at all, if its weight is rounded down to no points.
//   - Every change rebuilds the whole ring, which is slower; see examples/guide/placements.md.
//
// Keys. Pass exactly the bytes that the other system hashes. If it first cuts a part out of a URI,
// picks a header or changes the case, you must do the same. An empty key has no owner here, even if
// it has one in the other system.
//
// Names. A node's name must be what the other system calls that server. If it can't be, map the
// names with the field `ids`.
//
// Order. In some systems the owners depend on the order in which the servers are configured. The
// field `order` gives that order, and nodes that it doesn't list follow, sorted by name. In a
// cluster, whose members come and go, it is easiest to leave `order` empty and to sort the servers
// by name in the other system's configuration. As with any placement, all members must use the same
// parameters, or they are refused when they join.
//
// Weights. The other systems have whole-number weights. A node's weight there is its weight here
// times the field `unit`: with a unit of 10, the weights 0.5 and 2 become 5 and 20. If the product
// is not a whole number, the ring rounds it to the nearest one, but to at least 1.
// placement_options::validate(nodes) reports such a weight, since the other system can't be
// configured with it.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <lifering/detail/config.hpp>
#include <lifering/error.hpp>
#include <lifering/ring.hpp>
#include <lifering/ring/placement.hpp>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lifering::compat {

/// What the other system calls a node, if that differs from the node's name in the ring.
struct server_id {
  std::string name;  ///< The node's name in the ring.
  std::string id;    ///< Its name, number or address in the other system. Must not be empty.

  friend bool operator==(const server_id&, const server_id&) = default;
};

/// The directives `hash KEY consistent` and `hash KEY` of nginx 1.22, and Perl's
/// Cache::Memcached::Fast.
///
/// Name each node exactly as its `server` line does: "10.0.0.1" and "10.0.0.1:80" are different
/// servers. With `consistent`, adding or removing a server moves only that server's keys. The order
/// of the servers then matters only if two of them have a point in common, which is very rare.
/// owners(key, n) gives the order in which nginx tries the servers. Note that nginx doesn't hash at
/// all if the key is empty or the upstream has only one server.
///
/// Beware of large weights: a server has 160 points for each unit of weight, so weight=1000000
/// would fill the memory. A ring refuses more than 67,108,864 points.
struct LIFERING_API nginx {
  /// The forms of nginx's `hash` directive.
  enum class methods : std::uint8_t {
    consistent,  ///< `hash KEY consistent`: a circle of points.

    /// `hash KEY`: 15 bits of the CRC-32, modulo the sum of the weights. Every change of the
    /// servers moves most keys.
    modulo,
  };
  methods method = methods::consistent;  ///< The form to agree with.
  friend constexpr auto names_of(methods) { return std::array{"consistent", "modulo"}; }

  /// The number of points of a server of weight 1, from 1 to 65536. nginx always uses 160. In the
  /// Perl client this is `ketama_points`; only that client accepts fractional weights.
  std::uint32_t points = 160;

  std::uint32_t unit = 1;          ///< Multiplies the weights, 1 to 1000.
  std::vector<std::string> order;  ///< Node names in the order of the configuration.
  std::vector<server_id> ids;      ///< For nodes whose `server` line differs from their name.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// HAProxy's `hash-type consistent`, in versions 2.6 to 2.9 and from 3.3 on. Versions 3.0.0, 3.1.0
/// and 3.2.0 compute different points for `key = id`; use `addr_port` with those.
///
/// A key belongs to the nearest point, whether that lies before or after it. A server's points are
/// computed from its number, its address or its GUID, and never from its name. ring_table::pick()
/// with a factor of 1500 behaves like `hash-balance-factor 150`; the load limits then depend on the
/// order of the servers, as they do in HAProxy.
///
/// When a key's owner is removed, the nearest point may be the one before the key. That point's
/// server then becomes the first in the list of replicas, and with zones it may push another server
/// out of that list.
struct LIFERING_API haproxy {
  /// The hash functions that the other system offers.
  enum class hashes : std::uint8_t {
    sdbm,
    djb2,
    wt6,
    crc32,
    none,  ///< Since HAProxy 2.9. The key is read as a decimal number.
  };
  hashes hash = hashes::sdbm;  ///< The hash function to use.
  friend constexpr auto names_of(hashes) {
    return std::array{"sdbm", "djb2", "wt6", "crc32", "none"};
  }

  /// Whether the hash is scrambled afterwards. In HAProxy's configuration, `hash-type consistent`
  /// alone means sdbm with avalanche, and `hash-type consistent sdbm` means sdbm without it.
  bool avalanche = true;

  /// What a server's points are computed from: the setting `hash-key`, since HAProxy 3.0.
  enum class keys : std::uint8_t {
    /// The server's number. Two servers whose numbers are equal modulo 2^20 get the same points.
    id,

    /// The server's IP address. Servers on the same address would get the same points, and some of
    /// them no keys, so placement_options::validate(nodes) refuses them.
    addr,
    addr_port,  ///< The server's IP address and port.
    guid,       ///< Since HAProxy 3.4. The server's GUID, as text.
    id32,       ///< Since HAProxy 3.4. All 32 bits of the server's number, with the bytes swapped.
  };
  keys key = keys::id;  ///< The value of `hash-key`.
  friend constexpr auto names_of(keys) {
    return std::array{"id", "addr", "addr-port", "guid", "id32"};
  }

  /// How a server gets its number, from 1 to 2147483647, if `ids` doesn't give one.
  enum class numbers : std::uint8_t {
    /// Servers are numbered from 1 in their order, as HAProxy does where no `id` is configured.
    /// Beware: removing a server renumbers all that follow it, which moves about half of all keys.
    position,

    /// The number is 1 + crc32(name) mod 1048575, or the next free one. Adding or removing a server
    /// then moves only its own keys. Choose this if you generate HAProxy's configuration from the
    /// members, and take each server's `id` from haproxy_numbers().
    name,
  };
  numbers number = numbers::position;  ///< How servers are numbered.
  friend constexpr auto names_of(numbers) { return std::array{"position", "name"}; }

  std::uint32_t unit = 1;          ///< Multiplies the weights, 1 to 1000. HAProxy allows 0 to 256.
  std::vector<std::string> order;  ///< Node names in the order of the configuration.
  std::vector<server_id> ids;      ///< Numbers, addresses or GUIDs, depending on `key`.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// Returns each node's name and its server number, in the placement's order of servers, so that you
/// can write HAProxy's configuration. The placement must come from haproxy::placement() (checked).
/// Numbers that are not given in `ids` are all different.
LIFERING_API std::vector<std::pair<std::string, std::uint32_t>> haproxy_numbers(
    const placement_options& placement, std::span<const ring_node> nodes);

/// The ketama placement of the memcached clients libmemcached 1.1 and twemproxy (nutcracker) 0.5.
///
/// Name each node "HOST:PORT". As in those clients, only "HOST" is hashed if the port is 11211. If
/// twemproxy's configuration gives a server a name, use that name instead. In the weighted form,
/// the number of a server's points depends on all servers, so adding or removing one also moves
/// some keys between the others.
struct LIFERING_API ketama {
  /// The memcached clients that can be matched.
  enum class clients : std::uint8_t {
    libmemcached,
    twemproxy,  ///< It sorts the servers by itself, so `order` must be empty.
  };
  clients client = clients::libmemcached;  ///< The client to agree with.
  friend constexpr auto names_of(clients) { return std::array{"libmemcached", "twemproxy"}; }

  /// For libmemcached: true means the behavior KETAMA_WEIGHTED. False means CONSISTENT, in which
  /// every server has 100 points whatever its weight.
  bool weighted = true;

  /// `modula` uses no ring. It takes the key's hash modulo the number of servers (libmemcached), or
  /// modulo the sum of their weights (twemproxy).
  enum class distributions : std::uint8_t { ketama, modula };
  distributions distribution = distributions::ketama;
  friend constexpr auto names_of(distributions) { return std::array{"ketama", "modula"}; }

  /// The hash functions that the other system offers.
  enum class hashes : std::uint8_t {
    /// The client's default. For libmemcached that is md5 if `weighted` is set, and otherwise
    /// one_at_a_time. For twemproxy it is fnv1a_64.
    automatic,
    one_at_a_time,
    md5,

    /// libmemcached's `crc` and twemproxy's `crc32`, which keep only 15 bits of the CRC-32. In the
    /// weighted form that sends every key to the same server, so it is refused unless `allow_crc`
    /// is set.
    crc,
    crc16,
    crc32a,  ///< The whole CRC-32.
    fnv1_64,
    fnv1a_64,
    fnv1_32,
    fnv1a_32,
    hsieh,
    murmur,
    murmur3,
    jenkins,
  };

  /// The hash of keys. Some of these functions treat bytes from 0x80 up as negative on x86. We do
  /// the same on every processor.
  hashes hash = hashes::automatic;
  friend constexpr auto names_of(hashes) {
    return std::array{"automatic", "one_at_a_time", "md5",      "crc",     "crc16",
                      "crc32a",    "fnv1_64",       "fnv1a_64", "fnv1_32", "fnv1a_32",
                      "hsieh",     "murmur",        "murmur3",  "jenkins"};
  }

  /// For libmemcached if `weighted` is false: the hash for the servers' points. libmemcached uses
  /// the hash that was selected at the time when the servers were added. `automatic` means the same
  /// as `hash`.
  hashes ring_hash = hashes::automatic;

  bool allow_crc = false;  ///< Accepts `crc`, to reproduce a client that is set up that way.
  bool spy = false;        ///< libmemcached's KETAMA_SPY, whose labels are "/HOST:PORT-i".

  /// twemproxy's hash_tag: two bytes such as "{}". If a key contains them, only the text between
  /// them is hashed. Empty means that whole keys are hashed.
  std::string hash_tag;

  std::uint32_t unit = 1;  ///< Multiplies the weights, 1 to 1000.

  /// For libmemcached only: node names in the order of the configuration. The order matters for
  /// `modula`, and where two servers have a point in common.
  std::vector<std::string> order;
  std::vector<server_id> ids;  ///< "HOST:PORT", or the names in twemproxy's configuration.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// The ring_hash load balancer of Envoy and of gRPC, for requests whose only hash policy is the
/// key.
///
/// Envoy identifies a server by the string "IP:PORT", unless the endpoint's metadata sets a
/// `hash_key`. Name each node by that string, or give the string in `ids`. With any other names,
/// the owners will not agree with Envoy's.
///
/// If the points can't be divided evenly, the order of the servers decides which of them get one
/// point more. gRPC-Go sorts the servers by name, which is our default order. The number of a
/// server's points depends on all servers, so adding or removing one may also move keys between the
/// others.
struct LIFERING_API envoy_ring {
  std::uint64_t minimum = 1024;  ///< minimum_ring_size, from 1 to `maximum`.

  /// maximum_ring_size, up to 8388608. gRPC's default is 4096. If there are more servers than this,
  /// some get no point and no requests.
  std::uint64_t maximum = 8'388'608;
  /// The hash functions that the other system offers.
  enum class hashes : std::uint8_t {
    xxhash64,
    murmur2,  ///< Envoy's MURMUR_HASH_2. It is used for both points and keys.
  };
  hashes hash = hashes::xxhash64;  ///< The hash function to use.
  friend constexpr auto names_of(hashes) { return std::array{"xxhash64", "murmur2"}; }

  std::uint32_t unit = 1;          ///< Multiplies the weights, 1 to 1000.
  std::vector<std::string> order;  ///< Node names in the order of the configuration.
  std::vector<server_id> ids;      ///< For nodes whose name is not the string that Envoy hashes.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// Envoy's Maglev load balancer (Eisenbud et al. 2016). It has a table of slots, and the servers
/// take turns to claim a free slot, each following its own pseudo-random order.
///
/// Shares are equal to within one or two slots. Adding or removing a server also moves a few keys
/// between the others: about one key in 200, with fifty servers and the default size. If you can
/// accept that, it is a good placement even without Envoy.
///
/// The servers take their turns sorted by their ids, so there is no `order`. owners(key, n) lists
/// the owners of the following slots, which is not the order of Envoy's retries.
struct LIFERING_API maglev {
  /// The number of slots: a prime up to 5000011. Allow at least 100 slots for each server.
  std::uint32_t size = 65537;

  std::uint32_t unit = 1;      ///< Multiplies the weights, 1 to 1000.
  std::vector<server_id> ids;  ///< As for envoy_ring.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// The placement of Redis Cluster. The CRC-16 of a key selects one of 16384 slots, and each node
/// owns ranges of slots.
struct LIFERING_API redis_slots {
  static constexpr std::uint32_t count = 16384;  ///< The number of slots.

  /// If true, and a key contains a {tag}, only the tag is hashed. Redis always does this.
  bool tags = true;

  /// Slots `first` to `last` belong to `node`.
  struct range {
    std::uint32_t first;  ///< The first slot.
    std::uint32_t last;   ///< The last slot, which is included.
    std::string node;     ///< The node's name in the ring.

    friend bool operator==(const range&, const range&) = default;
  };

  /// The ranges as CLUSTER SLOTS lists them; they must not overlap. A slot has no owner if it is in
  /// no range, or if its node is not in the ring, just as when a Redis node is down.
  ///
  /// If this is empty, the slots are spread evenly over the nodes, as `redis-cli --cluster create`
  /// does. Adding or removing a node then moves slots of all nodes. Weights are ignored, except
  /// that a node of weight 0 gets no slots.
  std::vector<range> ranges;

  std::vector<std::string> order;  ///< Node names in the order in which slots are spread.

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// Kafka: a key belongs to the consumer that reads the key's partition.
///
/// The partition is the one that a producer's partitioner chooses for a non-null key. The
/// partitions are assigned to the nodes, sorted by name, as Kafka's RangeAssignor or
/// RoundRobinAssignor assigns them to consumers with the same subscription. Weights are ignored,
/// except that a node of weight 0 gets no partitions.
struct LIFERING_API kafka {
  std::uint32_t partitions = 0;  ///< The topic's partitions, 1 to 1000000. Must be set.

  /// How a producer hashes a key to a partition.
  enum class partitioners : std::uint8_t {
    murmur2,     ///< The Java client, kafkajs from 2.0 on, librdkafka's murmur2 and murmur2_random.
    consistent,  ///< librdkafka's consistent and consistent_random, its default: CRC-32.
    fnv1a,       ///< librdkafka's fnv1a, as in Sarama.
  };
  partitioners hash = partitioners::murmur2;  ///< The producers' partitioner.
  friend constexpr auto names_of(partitioners) {
    return std::array{"murmur2", "consistent", "fnv1a"};
  }

  /// How partitions are given to consumers.
  enum class assignments : std::uint8_t {
    /// Each node gets consecutive partitions. If they can't be divided evenly, the first nodes get
    /// one more.
    range,
    round_robin,  ///< Partition p goes to node p modulo the number of nodes.
  };
  assignments assign = assignments::range;  ///< The consumers' assignor.
  friend constexpr auto names_of(assignments) { return std::array{"range", "round_robin"}; }

  /// These settings as a placement, for a hash_ring or for `options::placement`.
  placement_options placement() const;
};

/// Reads a placement from the text "NAME[:option=value,...]". NAME is one of the structs above, and
/// the options are its fields. placement_options::text() writes this form. Examples:
///
///     nginx:method=modulo
///     haproxy:key=addr-port
///     ketama:client=twemproxy
///     envoy_ring:min=1024,max=4096
///     redis_slots:ranges=0-8191@a;8192-16383@b
///     kafka:partitions=12
///
/// Booleans are `on` or `off`. Lists are written `order=A;B` and `ids=NAME@ID;NAME@ID`. In a name,
/// write \xHH for each of the characters `\,;@` and for every byte outside 0x21 to 0x7e.
///
/// Throws std::system_error with errc::invalid_placement, and a message that says what is wrong, if
/// the text is malformed or placement_options::validate() would refuse the result.
LIFERING_API placement_options parse(std::string_view text);

/// Whether the text begins with the name of a foreign placement.
LIFERING_API bool is_name(std::string_view text) noexcept;

/// Returns a copy of a foreign placement (checked) in which `order` and `ids` are replaced. A list
/// is ignored if it is empty, or if the placement has no such field. This is for programs that read
/// the placement and its servers from different sources.
LIFERING_API placement_options with_servers(const placement_options& placement,
                                            std::vector<std::string> order,
                                            std::vector<server_id> ids);

/// Returns the key's Redis Cluster slot, its slot in Maglev's table, or its Kafka partition. None
/// of these depends on the nodes, and the empty key has one too. Returns nothing for other
/// placements.
LIFERING_API std::optional<std::uint32_t> slot(const placement_options& placement,
                                               std::string_view key);

/// These functions write values in the form that parse() reads, and `std::cout << value` prints the
/// same text. They take one of the structs above ("nginx:method=modulo"), one of their enumerators
/// ("modulo"), a server's id ("NAME@ID"), or a range of slots ("0-8191@NAME"). In each struct,
/// names_of() lists how an enum's values are written.
template <class System, class = decltype(std::declval<System>().placement().foreign)>
std::string to_string(const System& system) {
  return system.placement().text();
}
template <class Enum, class Names = decltype(names_of(Enum{}))>
std::string to_string(Enum value) {
  const Names names = names_of(value);
  const auto index = static_cast<std::size_t>(value);
  return index < names.size() ? names[index] : std::to_string(index);
}
LIFERING_API std::string to_string(const server_id& server);
LIFERING_API std::string to_string(const redis_slots::range& slots);
using lifering::operator<<;

}  // namespace lifering::compat
