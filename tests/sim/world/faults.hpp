// Current and recent faults: cuts, losses, pauses, blocks, stops. They decide which packets pass,
// and whether a declared failure counts as false.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/time.hpp"
#include "sim/language/node_set.hpp"

namespace lifering::sim {

/// Probabilities are parts of a million, so that no floating point decides anything.
using ppm = std::uint32_t;
inline constexpr ppm certain = 1'000'000;

/// For this long after a fault, failures declared by or about the affected member are excused.
inline constexpr base::duration excuse_time = std::chrono::seconds{30};

/// What a cut stops, as a firewall does: all, or the packets of one protocol.
enum class protocol : std::uint8_t { all, datagrams, streams };

/// What becomes of a packet on its way.
enum class passage : std::uint8_t {
  open,
  dropped,
  refused,  ///< Its sender is told that nobody listens there.
};

class faults {
 public:
  explicit faults(node_id nodes);

  // Cuts. Each is one way; they may overlap. The handle ends the cut early.

  using cut_handle = std::size_t;
  cut_handle cut(base::time_point now, node_set from, node_set to, protocol what = protocol::all,
                 passage instead = passage::dropped);
  void mend(base::time_point now, cut_handle which);

  /// What happens to a packet of that protocol, in this direction. Of streams only the first packet
  /// can be refused; those that are open go on.
  passage path(node_id from, node_id to, protocol what) const noexcept;
  bool any_cut() const noexcept { return !active_cuts_.empty(); }

  // Losses of one member's own, in addition to the network's. The last one set holds.

  void set_loss_out(base::time_point now, node_id node, ppm loss);
  void set_loss_in(base::time_point now, node_id node, ppm loss);
  ppm loss_out(node_id node) const noexcept { return per_node_[node].loss_out; }
  ppm loss_in(node_id node) const noexcept { return per_node_[node].loss_in; }

  /// Ends every cut and every loss of a member's own.
  void heal(base::time_point now);

  // Records the state of processes; called by `hosts`.

  void hampered(base::time_point now, node_id node, bool is);  ///< Paused or blocked.
  void stopped(base::time_point now, node_id node, bool is);   ///< No process there.

  /// Whether a failure is excused: within the last 30 s the subject was stopped, paused, blocked or
  /// lossy, the observer was paused, blocked or lossy, or the path between them was cut in either
  /// direction. Refusals and cuts of one protocol are no excuse.
  bool excuses(base::time_point now, node_id observer, node_id subject) const noexcept;

  /// Nothing is cut, lossy or hampered now. (A stopped member is no fault of the network.)
  bool calm() const noexcept;

 private:
  struct one_way {
    node_set from;
    node_set to;
    protocol what;
    passage instead;
    std::optional<base::time_point> ended;
  };
  /// A fault that can nest: how many are active, and when the last one ended.
  struct spell {
    unsigned active = 0;
    std::optional<base::time_point> ended;
    void set(base::time_point now, bool on);
    bool within(base::time_point now, base::duration window) const noexcept;
  };
  struct state {
    ppm loss_out = 0;
    ppm loss_in = 0;
    spell lossy;
    spell hampered;
    spell stopped;
  };

  void set_loss(base::time_point now, state& of, ppm& slot, ppm loss);

  std::vector<one_way> cuts_;  // Ended cuts included; a scenario has few.
  std::vector<cut_handle> active_cuts_;
  std::vector<state> per_node_;  // By node_id; slot 0 is unused.
};

}  // namespace lifering::sim
