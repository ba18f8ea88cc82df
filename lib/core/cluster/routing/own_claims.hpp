// The keys and ring segments that are explicitly assigned to this member.
#pragma once

#include <functional>
#include <lifering/cluster/message.hpp>
#include <memory>
#include <optional>

#include "cluster/lifecycle/outcome.hpp"
#include "cluster/lifecycle/present_members.hpp"
#include "cluster/monitor/status_log.hpp"
#include "cluster/routing/pins_file.hpp"
#include "cluster/validation.hpp"

namespace lifering::cluster_detail {

/// Changes the claims in this member's record, and saves its pins. After restore(), use it only on
/// the protocol's strand.
class own_claims {
 public:
  using continuation = std::function<void(outcome)>;

  struct environment {
    const lifering::options& options;
    const status_log& log;
    /// The record that the protocol now gossips.
    std::function<const swim::record&()> record;
    /// Gossips the claims, if they are set, and continues once our own rings show them.
    std::function<void(std::optional<ring_claims>, continuation)> publish;
  };

  explicit own_claims(environment member) : member_(std::move(member)) {}

  /// Adds the pins of `options::pins_file` to the first record; see pins_file::restore().
  swim::record_ptr restore(swim::record_ptr self, const base::logger& log);

  /// Calls `done` once our own rings show the change, or with an error if a limit would be
  /// exceeded.
  void change(const claim_change& edit, continuation done) const;
  /// Carries out a query with the topic `pin_topic`, and responds to it.
  void on_pin_request(const incoming_query& query) const;
  /// Drops each pin that another member's later pin of the same key has replaced.
  void drop_replaced_pins(const record_list& members) const;

 private:
  /// Writes the pins file, if there is one, and then calls `done`.
  void save(std::function<void()> done) const;

  const environment member_;
  std::unique_ptr<pins_file> file_;
};

}  // namespace lifering::cluster_detail
