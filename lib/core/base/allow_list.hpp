// The networks from which a member accepts traffic (`options::allow`). Every port that the library
// opens uses this class, so that the option means the same on all of them.
#pragma once

#include <lifering/cluster/endpoint.hpp>
#include <lifering/error.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lifering::base {

/// A list of IPv4 and IPv6 networks. An IPv4 address belongs to IPv4 networks only, also when it is
/// written as `::ffff:a.b.c.d`; so `::/0` allows all of IPv6 and nothing of IPv4.
class allow_list {
 public:
  /// Checks that each text is a network, such as `10.0.0.0/8` or `2001:db8::/32`, or one address.
  /// A text may have several, separated by commas.
  static std::optional<problem> validate(const std::vector<std::string>& texts);

  /// An empty list, which allows every address.
  allow_list() = default;

  /// Throws std::system_error if validate() finds a problem.
  explicit allow_list(const std::vector<std::string>& texts);

  bool empty() const noexcept { return networks_.empty(); }
  bool allows(const endpoint& address) const noexcept;

 private:
  struct network {
    endpoint first;   ///< The lowest address of the network.
    unsigned prefix;  ///< The prefix length within the 128 bits of `endpoint::bytes`.

    static std::optional<network> parse(std::string_view text);
    bool contains(const endpoint& address) const noexcept;
  };

  std::vector<network> networks_;
};

}  // namespace lifering::base
