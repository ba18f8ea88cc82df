// The placement `ketama`, compared with recorded owners of libmemcached and twemproxy.
#include <lifering/compat.hpp>

#include "compat/hashes/md5.hpp"
#include "ring/oracle_rows.hpp"

using namespace ring_test;
namespace compat = lifering::compat;
using hashes = compat::ketama::hashes;

namespace {

hashes hash_named(const std::string& word) {
  const std::pair<const char*, hashes> all[] = {{"one_at_a_time", hashes::one_at_a_time},
                                                {"default", hashes::one_at_a_time},
                                                {"md5", hashes::md5},
                                                {"crc", hashes::crc},
                                                {"crc32", hashes::crc},
                                                {"crc16", hashes::crc16},
                                                {"crc32a", hashes::crc32a},
                                                {"fnv1_64", hashes::fnv1_64},
                                                {"fnv1a_64", hashes::fnv1a_64},
                                                {"fnv1_32", hashes::fnv1_32},
                                                {"fnv1a_32", hashes::fnv1a_32},
                                                {"hsieh", hashes::hsieh},
                                                {"murmur", hashes::murmur},
                                                {"murmur3", hashes::murmur3},
                                                {"jenkins", hashes::jenkins}};
  for (const auto& [name, hash] : all) {
    if (word == name) {
      return hash;
    }
  }
  return hashes::automatic;
}

/// `servers=HOST|PORT|WEIGHT,...`
std::optional<oracle_ring> libmemcached_ring(const oracle_config& config) {
  oracle_ring result;
  compat::ketama options;
  const std::string distribution = config.value("dist");
  std::map<std::string, std::string> in_rows;
  bool has_weights = false;
  for (const std::string& text : split(config.value("servers"), ',')) {
    const auto parts = split(text, '|');
    const std::string host =
        parts[0].find(':') == std::string::npos ? parts[0] : '[' + parts[0] + ']';
    std::string name = host + ':' + parts.at(1);
    while (in_rows.count(name) != 0) {
      name += "*";  // A server that is listed twice needs a second name.
    }
    in_rows[name] = parts[0] + '|' + parts[1];
    has_weights = has_weights || parts.at(2) != "1";
    options.unit = std::stoul(parts[2]) > 100 ? 10 : options.unit;
    options.order.push_back(name);
    options.ids.push_back({name, name.substr(0, name.find('*'))});
  }
  const auto servers = split(config.value("servers"), ',');
  for (std::size_t i = 0; i < servers.size(); ++i) {
    result.nodes.push_back(
        {options.order[i], scaled(std::stoul(split(servers[i], '|')[2]), options.unit)});
  }
  options.weighted = has_weights || distribution == "behavior-ketama-weighted" ||
                     distribution == "consistent-weighted";
  options.spy = distribution == "consistent-ketama-spy";
  options.distribution = distribution == "modula" ? compat::ketama::distributions::modula
                                                  : compat::ketama::distributions::ketama;
  options.allow_crc = true;
  options.hash = hash_named(config.value("hash"));
  if (options.hash == hashes::automatic && distribution != "behavior-ketama-weighted") {
    options.hash = hashes::one_at_a_time;
  }
  if (config.value("order") == "late" && !options.weighted) {
    options.ring_hash = hashes::one_at_a_time;
  }
  result.placement = options.placement();
  result.name_in_rows = [in_rows](const std::string& name) { return in_rows.at(name); };
  return result;
}

/// `servers=ADDRESS@WEIGHT[=NAME],...`
std::optional<oracle_ring> twemproxy_ring(const oracle_config& config) {
  oracle_ring result;
  compat::ketama options;
  options.client = compat::ketama::clients::twemproxy;
  options.distribution = config.value("distribution") == "modula"
                             ? compat::ketama::distributions::modula
                             : compat::ketama::distributions::ketama;
  options.allow_crc = true;
  options.hash = hash_named(config.value("hash"));
  options.hash_tag = config.value("hash_tag");
  for (const std::string& text : split(config.value("servers"), ',')) {
    const std::size_t at = text.find('@');
    const std::size_t equals = text.find('=', at);
    const std::string name =
        equals == std::string::npos ? text.substr(0, at) : text.substr(equals + 1);
    const bool is_ejected = config.id == "auto-eject" && name == "w3";
    result.nodes.push_back(
        {name, weight_of(is_ejected ? 0 : 1000 * std::stoul(text.substr(at + 1)))});
  }
  result.placement = options.placement();
  return result;
}

}  // namespace

TEST_CASE("MD5 matches RFC 1321 for every length of the last block", "[compat]") {
  const auto digest = [](std::string_view text) {
    std::string out;
    for (const std::uint32_t word : compat::md5_words(text)) {
      for (unsigned nibble = 0; nibble < 8; ++nibble) {
        out += "0123456789abcdef"[(word >> (4 * (nibble ^ 1U))) & 15];
      }
    }
    return out;
  };
  CHECK(digest("") == "d41d8cd98f00b204e9800998ecf8427e");
  CHECK(digest("abc") == "900150983cd24fb0d6963f7d28e17f72");
  CHECK(digest("1234567890123456789012345678901234567890123456789012345678901234567890123456789"
               "0") == "57edf4a22be3c955ac49da2e2107b67a");
  std::string chain;  // Each digest is part of the next input, so the last depends on all.
  for (std::size_t size = 0; size < 200; ++size) {
    chain = digest(chain + std::string(size - std::min(size, chain.size()), 'x'));
  }
  CHECK(chain == "c5939369ff0af99cbc406d21b9401e32");
}

TEST_CASE("owners match all those recorded from libmemcached", "[compat]") {
  CHECK(compare_with_oracle("libmemcached.tsv", libmemcached_ring) == agreement{1824, 0});
}

TEST_CASE("owners match all those recorded from twemproxy", "[compat]") {
  CHECK(compare_with_oracle("twemproxy.tsv", twemproxy_ring) == agreement{1582, 0});
}

TEST_CASE("owners match libmemcached's in the unweighted configurations that do not use MD5",
          "[compat]") {
  const auto make = [](const oracle_config& config) {
    const auto made = libmemcached_ring(config);
    const std::string text{made->placement.text()};
    const bool no_md5 = text.find("weighted=off") != text.npos && text.find("md5") == text.npos;
    return no_md5 ? made : std::nullopt;
  };
  CHECK(compare_with_oracle("libmemcached.tsv", make) == agreement{696, 1128});
}

TEST_CASE("ketama rejects the 15-bit hash `crc` if it would send all keys to one server",
          "[compat]") {
  compat::ketama options;
  options.hash = hashes::crc;
  REQUIRE(options.placement().validate());
  CHECK(options.placement().validate()->text ==
        "ketama: hash=crc keeps only 15 bits of the CRC-32, so all keys would map to one server; "
        "use hash=crc32a, or set allow_crc=on to disable this check");
  options.allow_crc = true;
  CHECK_FALSE(options.placement().validate());
  options.allow_crc = false;
  options.weighted = false;  // The points then have 15 bits too, so keys are spread.
  CHECK_FALSE(options.placement().validate());
}

TEST_CASE("ketama warns about a weight that rounds to zero points", "[compat]") {
  const compat::ketama options;
  const auto warned = [&options](std::uint64_t heavy) {
    return options.placement().warnings(std::vector<ring_node>{{"a:1"}, {"b:1", weight_of(heavy)}});
  };
  CHECK(warned(79'000).empty());
  CHECK(warned(80'000) ==
        std::vector<std::string>{
            "ketama: the weight of \"a:1\" (1 out of a total of 81) rounds to zero ring "
            "points, so the node will receive no keys; increase its weight"});
  const hash_ring ring =
      ring_of(options.placement(), {{"a:1"}, {"b:1", weight_of(80'000)}, {"c:1", weight_of(0)}});
  CHECK(ring.owners("key", 3) == std::vector<std::string>{"b:1"});
}

TEST_CASE(
    "at some cluster sizes, ketama gives each server 156 points instead of 160, as the real "
    "clients do",
    "[compat]") {
  for (const std::size_t count : {24U, 25U, 26U, 47U, 50U, 55U}) {
    const bool rounds_down = count != 24 && count != 26;
    const hash_ring ring = ring_of(compat::ketama{}.placement(), address_nodes(count));
    CHECK(ring.points() == count * (rounds_down ? 156 : 160));
  }
}

TEST_CASE("ketama rejects options and server names that the selected client does not support",
          "[compat]") {
  compat::ketama options;
  options.client = compat::ketama::clients::twemproxy;
  CHECK_FALSE(options.placement().validate());
  options.weighted = false;
  REQUIRE(options.placement().validate());
  CHECK(options.placement().validate()->text ==
        "ketama: client=twemproxy cannot be combined with weighted=off, the spy option or the "
        "order option");
  options.weighted = true;
  options.hash_tag = "{";
  CHECK(options.placement().validate()->text ==
        "ketama: invalid hash_tag length 1: expected two bytes, such as {}, or an empty string");
  options.hash_tag.clear();
  CHECK(options.placement().validate(std::vector<ring_node>{{std::string(90, 'x')}})->text ==
        "ketama: \"" + std::string(64, 'x') +
            "...\" (90 bytes) is too long and would be truncated by twemproxy; the limit is 78 "
            "bytes");
  CHECK(compat::ketama{}.placement().validate(std::vector<ring_node>{{"h"}, {"h:11211"}})->text ==
        "ketama: \"h\" and \"h:11211\" both map to server identity \"h\", so their ring points "
        "would collide; use distinct names or ids");
}
