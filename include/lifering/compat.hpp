// *Foreign placements* compute the same owner for every key as nginx, HAProxy, a memcached client,
// Envoy, Redis Cluster or Kafka does. Link `lifering::compat`.
//
//     lifering::hash_ring ring{lifering::compat::haproxy{}.placement()};
//     ring.assign({{"10.0.0.1:80"}, {"10.0.0.2:80"}});
//     ring.owner("user:12345");  // The server that HAProxy chooses.
//
// They inherit the other system's weaknesses. With most of them, adding or removing a node also
// moves keys between the other nodes. This applies to haproxy numbered by position (its default),
// weighted ketama, envoy_ring, maglev, kafka, redis_slots without `ranges`, and all modulo methods.
// A node with a small weight may get no keys, and some placements ignore weights;
// placement_options::warnings() reports both. Every change of the nodes rebuilds the whole ring.
//
// To get the same owners:
//   - Pass exactly the bytes that the other system hashes. An empty key has no owner here.
//   - Name each node as the other system does, or map the names with `ids`.
//   - Specify the configured order of the servers in `order`. Unlisted nodes come last, sorted by
//     name, so in a cluster it is easiest to sort the other system's configuration by name.
//   - Choose `unit` so that each weight times `unit` is the other system's integer weight.
//     Fractions are rounded, to at least 1, and placement_options::validate(nodes) reports them.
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

/// The `hash` directive of nginx 1.22, and Perl's Cache::Memcached::Fast.
///
/// Name each node exactly as its `server` line does: "10.0.0.1" and "10.0.0.1:80" differ. With
/// `consistent`, owners() returns the order in which nginx tries the servers. Each unit of weight
/// costs 160 points on the hash ring, so avoid huge weights.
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

  /// Points for each unit of weight, 1 to 65536. nginx always uses 160; the Perl client calls it
  /// `ketama_points`.
  std::uint32_t points = 160;

  std::uint32_t unit = 1;            ///< nginx's weight = ring weight x `unit`. 1 to 1000.
  std::vector<std::string> order{};  ///< Node names in the order of the configuration.
  std::vector<server_id> ids{};      ///< For nodes whose `server` line differs from their name.

  /// The placement with these settings.
  placement_options placement() const;
};

/// HAProxy's `hash-type consistent`, in versions 2.6 to 2.9 and from 3.3 on. Versions 3.0.0, 3.1.0
/// and 3.2.0 compute different points for `key = id`; use `addr_port` with those.
///
/// A server's points come from its number, address or GUID, never from its name. ring_table::pick()
/// with a factor of 1500 behaves like `hash-balance-factor 150`, and then depends on `order`.
struct LIFERING_API haproxy {
  /// The available hash functions.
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

  /// What a server's points on the hash ring are computed from: the setting `hash-key`, since
  /// HAProxy 3.0.
  enum class keys : std::uint8_t {
    /// The server's numeric `id`. Two servers whose ids are equal modulo 2^20 land on the same
    /// points of the hash ring.
    id,

    /// The server's IP address, which no other server may share.
    addr,
    addr_port,  ///< The server's IP address and port.
    guid,       ///< Since HAProxy 3.4. The server's GUID, as text.
    id32,       ///< Since HAProxy 3.4. All 32 bits of the server's number, with the bytes swapped.
  };
  keys key = keys::id;  ///< The value of `hash-key`.
  friend constexpr auto names_of(keys) {
    return std::array{"id", "addr", "addr-port", "guid", "id32"};
  }

  /// How a server gets its number, from 1 to 2147483647, if `ids` doesn't specify one.
  enum class numbers : std::uint8_t {
    /// Servers are numbered from 1 in order, as HAProxy does without `id`. Removing one renumbers
    /// those after it, which moves about half of all keys.
    position,

    /// The number is 1 + crc32(name) mod 1048575, or the next free one, so a change moves only that
    /// server's keys. Configure HAProxy with the ids from haproxy_numbers().
    name,
  };
  numbers number = numbers::position;  ///< How servers are numbered.
  friend constexpr auto names_of(numbers) { return std::array{"position", "name"}; }

  /// HAProxy's weight = ring weight x `unit`. 1 to 1000. HAProxy allows weights of 0 to 256.
  std::uint32_t unit = 1;
  std::vector<std::string> order{};  ///< Node names in the order of the configuration.
  std::vector<server_id> ids{};      ///< Numbers, addresses or GUIDs, depending on `key`.

  /// The placement with these settings.
  placement_options placement() const;
};

/// Returns each node's name and server number, in order, for HAProxy's configuration. Aborts unless
/// the placement comes from haproxy::placement().
LIFERING_API std::vector<std::pair<std::string, std::uint32_t>> haproxy_numbers(
    const placement_options& placement, std::span<const ring_node> nodes);

/// The ketama placement of the memcached clients libmemcached 1.1 and twemproxy (nutcracker) 0.5.
///
/// Name each node "HOST:PORT", or by its name in twemproxy's configuration if it has one. As in
/// those clients, the port 11211 is not hashed.
struct LIFERING_API ketama {
  /// The memcached clients that can be matched.
  enum class clients : std::uint8_t {
    libmemcached,
    twemproxy,  ///< It sorts the servers automatically, so `order` must be empty.
  };
  clients client = clients::libmemcached;  ///< The client to agree with.
  friend constexpr auto names_of(clients) { return std::array{"libmemcached", "twemproxy"}; }

  /// For libmemcached: true means the behavior KETAMA_WEIGHTED. False means CONSISTENT, in which
  /// every server has 100 points regardless of its weight.
  bool weighted = true;

  /// `modula` uses no ring. It takes the key's hash modulo the number of servers (libmemcached), or
  /// modulo the sum of their weights (twemproxy).
  enum class distributions : std::uint8_t { ketama, modula };
  distributions distribution = distributions::ketama;
  /// The enumerators' names, for parse() and to_string().
  friend constexpr auto names_of(distributions) { return std::array{"ketama", "modula"}; }

  /// The available hash functions.
  enum class hashes : std::uint8_t {
    /// The client's default. For libmemcached that is md5 if `weighted` is set, and otherwise
    /// one_at_a_time. For twemproxy it is fnv1a_64.
    automatic,
    one_at_a_time,
    md5,

    /// libmemcached's `crc` and twemproxy's `crc32`, which keep only 15 bits. With weighted ketama,
    /// such small hashes send all keys to one server, so this is rejected unless
    /// `allow_crc` is set.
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

  /// The hash function for keys. Bytes from 0x80 up are treated as on x86.
  hashes hash = hashes::automatic;
  /// The enumerators' names, for parse() and to_string().
  friend constexpr auto names_of(hashes) {
    return std::array{"automatic", "one_at_a_time", "md5",      "crc",     "crc16",
                      "crc32a",    "fnv1_64",       "fnv1a_64", "fnv1_32", "fnv1a_32",
                      "hsieh",     "murmur",        "murmur3",  "jenkins"};
  }

  /// For unweighted libmemcached: the hash function for the servers' points, which is the one that
  /// the client had selected when it added the servers. `automatic` means `hash`.
  hashes ring_hash = hashes::automatic;

  bool allow_crc = false;  ///< Accepts `crc`, to reproduce a client that is set up that way.
  bool spy = false;        ///< libmemcached's KETAMA_SPY: points come from "/HOST:PORT-i".

  /// twemproxy's hash_tag: empty, or two bytes such as "{}". If a key contains them, only the text
  /// between them is hashed.
  std::string hash_tag{};

  std::uint32_t unit = 1;  ///< The client's weight = ring weight x `unit`. 1 to 1000.

  /// For libmemcached only: node names in the order of the configuration.
  std::vector<std::string> order{};
  std::vector<server_id> ids{};  ///< "HOST:PORT", or the names in twemproxy's configuration.

  /// The placement with these settings.
  placement_options placement() const;
};

/// The ring_hash load balancer of Envoy and of gRPC, for requests whose only hash policy
/// is the key.
///
/// Name each node "IP:PORT", or by the `hash_key` in its endpoint's metadata. Where the ring's
/// points can't be divided evenly, `order` decides which servers get one more. gRPC-Go sorts by
/// name, which is the default here.
struct LIFERING_API envoy_ring {
  std::uint64_t minimum = 1024;  ///< minimum_ring_size, from 1 to `maximum`.

  /// maximum_ring_size, up to 8388608. gRPC's default is 4096.
  std::uint64_t maximum = 8'388'608;
  /// The available hash functions.
  enum class hashes : std::uint8_t {
    xxhash64,
    murmur2,  ///< Envoy's MURMUR_HASH_2.
  };
  /// The hash function for the servers' points. As in Envoy, keys are always hashed with xxHash.
  hashes hash = hashes::xxhash64;
  friend constexpr auto names_of(hashes) { return std::array{"xxhash64", "murmur2"}; }

  std::uint32_t unit = 1;            ///< Envoy's weight = ring weight x `unit`. 1 to 1000.
  std::vector<std::string> order{};  ///< Node names in the order of the configuration.
  std::vector<server_id> ids{};      ///< For nodes whose name is not the string that Envoy hashes.

  /// The placement with these settings.
  placement_options placement() const;
};

/// Envoy's Maglev load balancer (Eisenbud et al. 2016). Shares are equal to within two slots of its
/// table. Adding or removing one of fifty servers also moves about one key in 200 between the other
/// servers. owners() doesn't return the order of Envoy's retries.
struct LIFERING_API maglev {
  /// The number of slots: a prime up to 5000011. Allow at least 100 slots for each server.
  std::uint32_t size = 65537;

  std::uint32_t unit = 1;        ///< Envoy's weight = ring weight x `unit`. 1 to 1000.
  std::vector<server_id> ids{};  ///< For nodes whose name is not the string that Envoy hashes.

  /// The placement with these settings.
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

  /// The ranges as CLUSTER SLOTS lists them, without overlap. A slot has no owner if its range or
  /// node is missing.
  ///
  /// If the list is empty, the slots are spread evenly over all nodes of positive weight, as by
  /// `redis-cli --cluster create`. Every change of the nodes then moves slots of all nodes.
  std::vector<range> ranges{};

  std::vector<std::string> order{};  ///< If `ranges` is empty, nodes get slots in this order.

  /// The placement with these settings.
  placement_options placement() const;
};

/// Kafka: a key belongs to the consumer that reads its partition. The partitions go to the nodes of
/// positive weight, sorted by name, as with RangeAssignor or RoundRobinAssignor.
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

  /// How partitions are assigned to consumers.
  enum class assignments : std::uint8_t {
    /// Each node gets consecutive partitions. If they can't be divided evenly, the first nodes get
    /// one more.
    range,
    round_robin,  ///< Partition p goes to node p modulo the number of nodes.
  };
  assignments assign = assignments::range;  ///< The consumers' assignor.
  friend constexpr auto names_of(assignments) { return std::array{"range", "round_robin"}; }

  /// The placement with these settings.
  placement_options placement() const;
};

/// Parses "NAME[:option=value,...]", as placement_options::text() writes it. NAME is one of the
/// structs above, and the options set its fields:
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
/// Throws errc::invalid_placement if the text is malformed or the placement invalid.
LIFERING_API placement_options parse(std::string_view text);

/// Whether the text begins with the name of a foreign placement.
LIFERING_API bool is_name(std::string_view text) noexcept;

/// Returns a copy of a foreign placement with `order` and `ids` replaced. A list is ignored if it
/// is empty or the placement has no such field. Aborts for other placements.
LIFERING_API placement_options with_servers(const placement_options& placement,
                                            std::vector<std::string> order,
                                            std::vector<server_id> ids);

/// Returns the key's Redis Cluster slot, Maglev slot or Kafka partition, or std::nullopt for other
/// placements.
LIFERING_API std::optional<std::uint32_t> slot(const placement_options& placement,
                                               std::string_view key);

/// Writes a placement, an enumerator, a server's id or a range of slots as parse() reads it.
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
using lifering::is_lifering_type;
using lifering::operator<<;

}  // namespace lifering::compat
