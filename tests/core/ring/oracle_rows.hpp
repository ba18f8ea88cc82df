// Reads the oracle files, and compares our rings with them. Each row of such a file has a
// configuration, a key, and the owner that another system chose.
#pragma once

#include <fstream>
#include <functional>
#include <map>
#include <optional>
#include <ostream>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "ring/ring_support.hpp"
#include "support/assertions/catch.hpp"

namespace ring_test {

/// Splits the text at each separator. An empty text has one empty part.
inline std::vector<std::string> split(const std::string& text, char separator) {
  std::vector<std::string> parts(1);
  for (const char c : text) {
    if (c == separator) {
      parts.emplace_back();
    } else {
      parts.back() += c;
    }
  }
  return parts;
}

/// Replaces each \xHH by its byte.
inline std::string unescape(const std::string& text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text.compare(i, 2, "\\x") == 0) {
      bytes += static_cast<char>(std::stoi(text.substr(i + 2, 2), nullptr, 16));
      i += 3;
    } else {
      bytes += text[i];
    }
  }
  return bytes;
}

struct oracle_row {
  std::string key;
  std::string owner;
};

/// One recorded set of servers.
struct oracle_config {
  std::string id;
  std::map<std::string, std::string> values;
  std::vector<oracle_row> rows;

  std::string value(const std::string& name) const {
    const auto at = values.find(name);
    return at == values.end() ? "" : at->second;
  }
  std::uint32_t number(const std::string& name) const {
    return static_cast<std::uint32_t>(std::stoul(value(name)));
  }
};

inline std::vector<oracle_config> read_oracle(const std::string& file) {
  std::ifstream in{std::string{LIFERING_RING_ORACLES} + "/" + file};
  REQUIRE(in);
  std::vector<oracle_config> configs;
  std::map<std::string, std::size_t> index;
  for (std::string line; std::getline(in, line);) {
    const auto fields = split(line, '\t');
    if (fields[0] == "#config") {
      index[fields.at(1)] = configs.size();
      configs.push_back({fields.at(1), {}, {}});
      for (std::size_t i = 2; i < fields.size(); ++i) {
        const std::size_t equals = fields[i].find('=');
        configs.back().values[fields[i].substr(0, equals)] =
            equals == std::string::npos ? "" : fields[i].substr(equals + 1);
      }
    } else if (!line.empty() && line[0] != '#') {
      REQUIRE(fields.size() == 3);
      configs.at(index.at(fields[0])).rows.push_back({unescape(fields[1]), unescape(fields[2])});
    }
  }
  return configs;
}

/// How many rows of an oracle file agreed with our ring, and how many were not compared.
struct agreement {
  std::size_t agreed = 0;
  std::size_t left_out = 0;

  friend bool operator==(const agreement&, const agreement&) = default;
  friend std::ostream& operator<<(std::ostream& out, const agreement& a) {
    return out << a.agreed << " agreed, " << a.left_out << " left out";
  }
};

/// The placement and nodes that reproduce one recorded configuration.
struct oracle_ring {
  lifering::placement_options placement;
  std::vector<ring_node> nodes;
  /// Translates a node's name into the name that the oracle's rows use.
  std::function<std::string(const std::string&)> name_in_rows = [](const std::string& name) {
    return name;
  };
};

/// Checks each row's owner with every kind of lookup. It leaves out the configurations for which
/// `make` returns nothing, and the rows for which `skips` returns true.
template <class Make, class Skips>
agreement compare_with_oracle(const std::string& file, Make make, Skips skips) {
  agreement result;
  for (const oracle_config& config : read_oracle(file)) {
    CAPTURE(config.id);
    const std::optional<oracle_ring> setup = make(config);
    if (!setup) {
      result.left_out += config.rows.size();
      continue;
    }
    const hash_ring ring = ring_of(setup->placement, setup->nodes);
    const auto view = ring.view();
    for (const oracle_row& row : config.rows) {
      if (skips(config, row)) {
        ++result.left_out;
        continue;
      }
      const ring_node* owner = view.owner_at(view.token(row.key));
      REQUIRE(owner != nullptr);
      if (setup->name_in_rows(owner->name) != row.owner) {
        FAIL("key " << row.key << ": expected owner '" << row.owner << "', got '" << owner->name
                    << "'");
      }
      const std::string_view keys[] = {row.key};
      const ring_node* owners[1];
      view.owner(keys, owners);
      const ring_node* expected = row.key.empty() ? nullptr : owner;
      if (owners[0] != expected || view.owner(row.key) != expected) {
        FAIL("key " << row.key << ": the lookup functions return different owners");
      }
      ++result.agreed;
    }
  }
  return result;
}

template <class Make>
agreement compare_with_oracle(const std::string& file, Make make) {
  return compare_with_oracle(file, make,
                             [](const oracle_config&, const oracle_row&) { return false; });
}

/// Our weight for another system's whole-number weight, which is `whole` divided by `unit`.
inline lifering::weight scaled(std::uint64_t whole, std::uint32_t unit) {
  return weight_of(whole * 1000 / unit);
}

}  // namespace ring_test
