// A ring table as a client holds it, and the parser of its format. lib/protocols.md specifies the
// format, and lib/components/control/table_feed.cpp writes it.
#pragma once

#include <cstdint>
#include <lifering/error.hpp>
#include <lifering/ring_client.hpp>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::client_detail {

/// A member's index in `table::members` plus one, or 0 for no member.
using member_number = std::uint16_t;

/// The default value is the table of a client that has none yet: no key has an owner.
struct table {
  unsigned bits = 1;                        ///< There are 2^bits segments.
  std::vector<member_number> owners{0, 0};  ///< The owner of each segment.
  std::vector<table_member> members;
  /// The members of each segment that several members share. No list is empty.
  std::map<std::uint32_t, std::vector<member_number>> shared;
  /// Identifies this version of the table, like an ETag. It is 0 only if the client has no table
  /// yet.
  std::uint64_t tag = 0;
  /// A checksum of the sender's ring, for comparing it with the rings of other processes.
  std::uint64_t fingerprint = 0;
  /// Set if the ring is empty, or if the member that sent the table may be partitioned from the
  /// majority. The client uses such a table only if no member offers a better one.
  bool minority = false;
  std::string cluster;  ///< The sender's cluster id, percent-encoded.
};

/// Parses a table. Any input is safe: every number in the result is in range, and the result takes
/// some tens of megabytes at most. Malformed input gives errc::not_a_member, which means that the
/// server is not a lifering member.
result<table> parse_table(std::string_view bytes);

}  // namespace lifering::client_detail
