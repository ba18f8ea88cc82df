// Decides whether nodes without a lease may start a new cache.
//
// Time can't tell a lost host from a partition, so they may do so only when they and their
// newcomers outnumber the members that may still be running elsewhere. A member is *gone* if it has
// left, its port is closed, or the group has fenced it. Members are counted by name, so one that
// has restarted replaces its predecessor. Only voters count.
//
// Invariant: of two sides that know the same members, at most one starts a cache, unless newcomers
// join it, a firewall makes a port look closed, or an operator overrides the rule.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "cache/group/group_view.hpp"

namespace lifering::cache_detail {

class census {
 public:
  struct voter {
    std::string name;
    node_id id = 0;  ///< 0 if only gossip has mentioned the node.
    bool has_left = false;
    bool has_closed_port = false;  ///< Only for a node outside of our view.
  };
  /// The voters that we know of, by their addresses.
  using voter_map = std::map<std::string, voter>;

  struct count {
    std::size_t responding = 0;  ///< The voters in our view that respond, including ourselves.
    std::size_t newcomers = 0;   ///< The voters on our side that wait for admission.
    std::size_t absent = 0;      ///< The voters that neither respond nor are fenced.
    std::size_t left = 0;        ///< Those of the absent voters that have left.
    /// The names of the absent voters that aren't known to be gone.
    std::set<std::string> missing{};

    bool is_minority() const { return absent > 0 && responding <= absent; }
    bool has_majority() const { return missing.empty() || responding + newcomers > missing.size(); }
    /// Whether we are a minority only because of members that have left, or were force-left.
    bool lacks_only_leavers() const { return is_minority() && responding > absent - left; }
  };

  census(const machine_context& context, const peer_map& peers, const route_table& routes,
         const group_view& membership)
      : context_(context), peers_(peers), routes_(routes), view_(membership) {}

  void observe(const gossip_view& gossip);
  /// Notes the report of a node outside our view, if that node or we have no group yet.
  void on_outsider(node_id from, const view& peer_view);
  void port_closed(const std::string& address);
  void advance(bool can_serve);
  /// Forgets the voters outside of our view, once we have given up on them.
  void reset();

  /// A node that rejoins with a new id must remember whom it has lost.
  const voter_map& voters() const { return voters_; }
  void restore(voter_map known) { voters_ = std::move(known); }

  /// Whether gossip has reported that the member at this address has left.
  bool has_left(const std::string& address) const;
  /// The addresses of the voters outside our view whose ports may yet turn out to be closed.
  std::set<std::string> addresses_to_check() const;
  /// Takes O(n log n) time for n voters.
  count take() const;
  /// Whether we have had a majority for reconnect_time() without being able to serve. A briefer one
  /// may be the start of a heal, when old messages and the other side's newcomers arrive first.
  bool has_lasting_majority() const;

 private:
  /// Notes the changes of our view. A settled view replaces all that we knew.
  void follow_view();
  void add(const node_record& node);
  /// Whether the node is a member of our view, and responds.
  bool responds(node_id id) const;
  bool has_ended(const voter& node) const;

  const machine_context& context_;
  const peer_map& peers_;
  const route_table& routes_;
  const group_view& view_;
  voter_map voters_;
  std::map<node_id, node_record> newcomers_;  ///< The nodes that wait for admission.
  std::optional<instant> majority_since_;
  std::uint32_t seen_round_ = 0;
  bool was_settled_ = false;
};

}  // namespace lifering::cache_detail
