// The seeds that the application has specified: their names, the addresses to which the names
// resolve, and why contacting them has failed. The joiner and the reconnector both use this list,
// and it passes everything that they learn about a seed on to the bootstrapper.
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <vector>

#include "swim/join/bootstrapper.hpp"
#include "swim/membership/stream_handler.hpp"
#include "swim/state/shared_state.hpp"

namespace lifering::swim {

/// The result of looking up one seed.
struct seed_addresses {
  std::string seed;
  std::vector<endpoint> addresses{};  ///< Without our own address.
  std::string error{};         ///< A complete message if the seed has no address, otherwise empty.
  bool includes_self = false;  ///< The seed also resolves to our own address.
  bool is_remembered = false;  ///< See seed_resolved::is_remembered.
  bool is_obsolete = false;    ///< The seed is no longer in the list, and must not be contacted.
  bool should_reconnect = false;  ///< See seed_list::reconnect_when_resolved().
};

class seed_list {
 public:
  seed_list(shared_state& shared, bootstrapper& bootstrap) noexcept
      : shared_(shared), bootstrapper_(bootstrap) {}

  /// Adds the seeds of a join command.
  void add(const std::vector<std::string>& seeds);
  /// Clears the names, so that no seed is contacted any more.
  void clear() noexcept;
  /// The seeds of all join commands so far.
  const std::vector<std::string>& names() const noexcept { return names_; }

  /// Marks the result of this seed's current lookup for the reconnector. A lookup may end after the
  /// join or the reconnect that started it.
  void reconnect_when_resolved(const std::string& seed) { awaited_.insert(seed); }
  /// Records the result of a lookup.
  seed_addresses on_resolved(const seed_resolved& result);
  const seed_lookups& lookups() const noexcept { return lookups_; }

  /// Records the result of contacting a seed address; see bootstrapper::on_exchange().
  conflict_result on_exchange(const endpoint& address, const stream_outcome& outcome);
  /// Removes the failure report of a seed address that turned out to be a peer's.
  void clear_report(const endpoint& address) { report(address.to_string(), ""); }
  /// The seeds whose last attempt failed.
  const std::vector<seed_report>& reports() const noexcept { return reports_; }

  /// Whether this address may be a load balancer's, because the process that has responded there
  /// advertises another address. The next connection to it may then reach another process.
  /// Evidence: the test "members that restart behind a load balancer own no keys until they find
  /// their cluster".
  bool may_be_balancer(const endpoint& address, const stream_outcome& outcome) const noexcept;

 private:
  /// Records why a seed failed. An empty reason removes the seed's report.
  void report(const std::string& seed, const std::string& reason);

  static constexpr std::size_t max_reports = 16;

  shared_state& shared_;
  bootstrapper& bootstrapper_;
  std::vector<std::string> names_;
  std::set<std::string> awaited_;  ///< See reconnect_when_resolved().
  seed_lookups lookups_;
  std::vector<seed_report> reports_;  ///< Oldest first.
};

}  // namespace lifering::swim
