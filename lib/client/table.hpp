// A ring table as a client holds it, and the parser of its format. examples/guide/ring-table.md
// specifies the format, and lib/control/table_feed.cpp writes it.
#pragma once

#include <cstdint>
#include <lifering/error.hpp>
#include <lifering/ring_client.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::client_detail {

/// A member's index in `table::members` plus one, or 0 for nobody.
using member_number = std::uint16_t;

/// The default value is the table of a client that has none yet: no key has an owner.
struct table {
  unsigned bits = 1;                        ///< There are 2^bits segments.
  std::vector<member_number> owners{0, 0};  ///< One for each segment.
  std::vector<table_member> members;
  std::map<std::uint32_t, std::vector<member_number>> shared;  ///< By segment; no list is empty.
  std::uint64_t tag = 0;                                       ///< 0 in no table of a member.
  std::uint64_t fingerprint = 0;
  bool minority = false;  ///< It is empty, or its member may be cut off from a larger side.
  std::string cluster;    ///< Its member's cluster id, percent-encoded; see http_response.
};

/// Parses a whole table, or the changes to `held`. Any bytes are safe: every number in the result
/// is in range, and it takes some tens of megabytes at most. Errors: not_a_member.
result<table> parse_table(std::string_view bytes, const table& held);

}  // namespace lifering::client_detail
