// The placement `nginx`, compared with 1687 recorded owners, and its errors and warnings.
#include <lifering/compat.hpp>

#include "ring/oracle_rows.hpp"

using namespace ring_test;
namespace compat = lifering::compat;

namespace {

/// `servers=NAME@WEIGHT[ down],...`; a server that is listed twice is a node of another name.
std::optional<oracle_ring> nginx_ring(const oracle_config& config) {
  oracle_ring result;
  compat::nginx options;
  options.method = config.value("method") == "hash" ? compat::nginx::methods::modulo
                                                    : compat::nginx::methods::consistent;
  for (const std::string& word : split(config.value("servers"), ',')) {
    const std::string text = word.substr(0, word.find(' '));
    const std::size_t at = text.rfind('@');
    const std::string server = text.substr(0, at);
    const bool is_down = word.ends_with(" down");
    std::string name = server;
    while (std::any_of(result.nodes.begin(), result.nodes.end(),
                       [&name](const ring_node& node) { return node.name == name; })) {
      name += "*";
    }
    options.order.push_back(name);
    options.ids.push_back({name, server});
    result.nodes.push_back({name, weight_of(is_down ? 0 : 1000 * std::stoul(text.substr(at + 1)))});
  }
  result.placement = options.placement();
  result.name_in_rows = [](const std::string& name) { return name.substr(0, name.find('*')); };
  return result;
}

}  // namespace

TEST_CASE("owners match those recorded from nginx, apart from the failover records", "[compat]") {
  const auto make = [](const oracle_config& config) {
    return config.id == "failover" ? std::nullopt : nginx_ring(config);
  };
  CHECK(compare_with_oracle("nginx-hash-consistent.tsv", make) == agreement{1632, 55});
}

TEST_CASE("the order of a key's replicas matches the order in which nginx tries servers",
          "[compat]") {
  std::size_t rows = 0;
  for (const oracle_config& config : read_oracle("nginx-hash-consistent.tsv")) {
    if (config.id != "failover") {
      continue;
    }
    const auto setup = nginx_ring(config);
    const hash_ring ring = ring_of(setup->placement, setup->nodes);
    for (const oracle_row& row : config.rows) {
      CHECK(ring.owners(row.key, 3) == split(row.owner, ','));
      ++rows;
    }
  }
  CHECK(rows == 55);
}

TEST_CASE("a server's address is split into host and port as nginx does it", "[compat]") {
  compat::nginx options;
  options.ids = {{"a", "10.0.0.1"}, {"b", "10.0.0.1:"}, {"c", "unix:/tmp/s:80"}, {"d", "UNIX:/t"}};
  const auto placement = options.placement();
  // An empty port and none are one server to nginx.
  const std::vector<ring_node> same{{"a"}, {"b"}};
  REQUIRE(placement.validate(same));
  CHECK(placement.validate(same)->text ==
        "nginx: \"a\" and \"b\" both map to server identity \"10.0.0.1:\", so their ring points "
        "would collide; use distinct names or ids");
  CHECK_FALSE(placement.validate(std::vector<ring_node>{{"a"}, {"c"}, {"d"}}));
}

TEST_CASE("weights that nginx does not support, or that require too many points, are rejected",
          "[compat]") {
  const auto validation_error = [](const compat::nginx& options, std::uint64_t thousandths) {
    const std::vector<ring_node> nodes{{"a", weight_of(thousandths)}, {"b"}};
    const auto found = options.placement().validate(nodes);
    return found ? found->text : "";
  };
  CHECK(validation_error({}, 100'000) == "");
  CHECK(validation_error({}, 500) ==
        "nginx: invalid weight 0.5 for \"a\": the weight multiplied by the unit option (1) must be "
        "an integer no greater than 100000000");
  compat::nginx tens;
  tens.unit = 10;
  CHECK(validation_error(tens, 500) == "");
  compat::nginx perl;  // The Perl client accepts fractional weights.
  perl.points = 150;
  CHECK(validation_error(perl, 500) == "");
  CHECK(ring_of(perl.placement(), {{"a", weight_of(500)}}).points() == 75);

  compat::nginx large;
  large.unit = 1000;
  large.points = 65536;
  CHECK(validation_error(large, 100'000) ==
        "nginx: ring is too large: the weights require 6619136000 points, but the limit is "
        "67108864; reduce the weights");
  hash_ring ring{large.placement()};
  CHECK(thrown_by([&] {
          ring.add({"a", weight_of(100'000)});
        }).error() == lifering::errc::too_many_points);
  CHECK(ring.size() == 0);
}

TEST_CASE("a warning reports a server to which nginx would send no keys", "[compat]") {
  const std::vector<ring_node> nodes{
      {"a", weight_of(100'000)}, {"b"}, {"c", weight_of(10)}, {"idle", weight_of(0)}};
  const auto warnings = [&nodes](const char* text) { return compat::parse(text).warnings(nodes); };
  CHECK(warnings("nginx").empty());  // 1.6 points, rounded.
  CHECK(warnings("nginx:points=10") ==
        std::vector<std::string>{"nginx: \"c\" has no ring points and will receive no keys; "
                                 "increase the weight or the points option"});
  CHECK(warnings("nginx:method=modulo,unit=100").empty());
  CHECK(warnings("nginx:method=modulo,unit=1000") ==
        std::vector<std::string>{
            "nginx: \"b\" and 1 other server have no hash values and will receive no keys; reduce "
            "the weights or the unit option so that the total weight is at most 32768"});
  const hash_ring ring = ring_of(compat::parse("nginx:method=modulo,unit=1000"), nodes);
  CHECK(ring.view().share("a") == std::uint64_t{1} << 32);
}

TEST_CASE("with nginx, increasing a server's weight moves keys only to that server", "[compat]") {
  const compat::nginx options;
  hash_ring ring = ring_of(options.placement(), {{"a:1"}, {"b:1"}, {"c:1"}});
  const auto before = ring.snapshot();
  ring.set_weight("b:1", weight_of(3000));
  const auto moves = lifering::diff(before, ring.view());
  REQUIRE(moves.moved() > 0);
  for (const auto& range : moves.ranges()) {
    CHECK(range.new_owner->name == "b:1");
  }
}

TEST_CASE(
    "if two nginx servers have identical points, the second is neither an owner nor a replica",
    "[compat]") {
  const hash_ring ring = ring_of(compat::parse("nginx:order=b;a,ids=a@x;b@x"), {{"a"}, {"b"}});
  CHECK(ring.points() == 160);
  CHECK(ring.owners("key", 2) == std::vector<std::string>{"b"});
}
