// What a copy of a segment knows about its own past. A *version vector* tells which changes it
// reflects, so two copies can find out whether one is merely behind the other.
#pragma once

#include <cstddef>
#include <cstdint>
#include <lifering/detail/segment_store.hpp>
#include <string_view>
#include <vector>

namespace lifering::handoff_detail {

using instant = milliseconds;

struct version_vector {
  /// Beyond this many terms, the oldest ones are replaced by `floor`.
  static constexpr std::size_t max_terms = 16;

  struct span {
    std::uint64_t term;
    std::uint64_t stamp;
    std::uint64_t confirmed = 0;  ///< A second member has had the changes up to this stamp.
  };

  bool covers(dot change) const;
  bool covers(const version_vector& other) const;
  bool is_confirmed(dot change) const;
  /// Whether we have a confirmed change that the other lacks.
  bool has_confirmed_beyond(const version_vector& other) const;
  bool shares_term_with(const version_vector& other) const;
  std::uint64_t last_stamp() const;

  void add(dot change);
  void add(const version_vector& other);
  void confirm(std::uint64_t up_to);

  std::vector<span> spans{};
  std::uint64_t floor = 0;  ///< The changes of any other term count as covered up to this stamp.
};

struct history {
  /// Beyond this many erasures, the oldest ones are replaced by `forgotten`.
  static constexpr std::size_t max_erasures = 64;

  struct erasure {
    std::uint64_t key;  ///< The result of hash_of().
    dot at;
  };

  static std::uint64_t hash_of(std::string_view key);

  /// Notes a change. Forgets the erasures before the stamp `horizon`.
  void add(const change& made, std::uint64_t horizon);
  /// Adds the changes and erasures of another copy.
  void add(const history& other);

  version_vector clock{};
  std::uint64_t term = 0;           ///< That of the next change.
  std::vector<erasure> erasures{};  ///< The oldest first.
  dot forgotten{};                  ///< The latest erasure that is no longer listed.
  instant created_at{};             ///< When this copy began empty.
  instant lost_at{};
  std::uint32_t side = 1;   ///< The members among which it was last served.
  bool is_doubted = false;  ///< Its holder may have been replaced.
};

}  // namespace lifering::handoff_detail
