// One tenant at the member that holds it. It takes a batch of requests, asks for a load or a save
// where it needs one, and then has the replies. It has no thread and no clock. lib/protocols.md has
// the rules.
#pragma once

#include <cstdint>
#include <lifering/tenants.hpp>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/rng.hpp"
#include "tenants/format.hpp"

namespace lifering::tenants_detail {

/// A record that the state store has acknowledged or shown.
struct mark {
  std::string key{};
  std::uint64_t sequence = 0;
  std::int64_t version = 0;

  /// Whether a later load proves that the store has lost it. A damaged record proves nothing.
  bool is_lost_in(const state_record& found) const;
};

/// What the member knows at the moment of an input.
struct circumstances {
  std::uint64_t steady = 0;     ///< Its monotonic clock, in milliseconds.
  std::uint64_t wall = 0;       ///< Its wall clock, in milliseconds.
  bool is_held = false;         ///< Its lease on the key is valid.
  std::uint64_t rollbacks = 0;  ///< How often it has seen the state store go back in time.
};

class holder {
 public:
  /// What has to follow an input. With `nothing`, the batch has its replies.
  enum class need { nothing, load, save };

  /// What the operator should know.
  struct notice {
    enum class kind { saved, conflict, store_error, undecodable, rollback, count_ } what;
    std::string text{};
    std::uint64_t rollbacks = 0;  ///< With `rollback`: the count when the lost record was known.
  };

  /// The options and the factory must outlive all calls.
  holder(std::string key, const tenants_options& options, const tenant_factory& make, base::rng rng)
      : options_(options), make_(make), rng_(rng), known_{std::move(key)} {}

  /// Answers a read between two batches, if that needs no load.
  std::optional<reply> read_at_once(std::string_view body, const circumstances& now) const;

  /// Begins a batch. This and loaded() run the application's code.
  need begin(std::vector<request> batch, const circumstances& now);
  need loaded(result<state_record> found, const circumstances& now);
  /// Takes whether write() was made, and ends the batch.
  void saved(const result<bool>& was_made, const circumstances& now);

  /// What has to be saved. It is valid until saved().
  state_write write() const { return {known_.key, known_.version, new_version_, unsaved_}; }
  /// The record that was loaded or saved last.
  const mark& known() const { return known_; }
  /// One for each request of the batch, in its order.
  std::vector<reply>& replies() { return replies_; }
  std::vector<notice>& notices() { return notices_; }

 private:
  /// One run through the batch. A careful one encodes the state after every change.
  struct pass {
    const circumstances& now;
    bool is_careful;
    std::uint64_t bytes_by_slot = 0;
    std::uint64_t bytes_by_key = 0;
    bool has_receipts = false;  ///< The record has to be saved.
    bool has_changes = false;   ///< The object is ahead of the record's state.
    bool has_failed = false;    ///< It wasn't careful, and can't undo a change.
  };

  bool is_current(const circumstances& now) const { return copy_ && rollbacks_ == now.rollbacks; }
  need run_batch(const circumstances& now);
  void run(pass& current);
  reply serve(const request& asked, pass& current);
  reply execute(const request& asked, pass& current);
  receipt receipt_for(std::uint64_t asked, const reply& made, const pass& current) const;
  reply full() const;
  reply read(std::string_view body) const;
  reply change(const request& asked, pass& current);
  reply erase(pass& current);
  std::optional<reply> encode_state(pass& current);
  void drop_old_receipts(pass& current);
  void restore();
  void make_object();
  need conclude(const circumstances& now);
  need refuse_all(outcome what, const std::string& text);
  need forget(notice::kind why, const std::string& text);

  const tenants_options& options_;
  const tenant_factory& make_;
  base::rng rng_;

  mark known_;
  std::string stored_;           ///< The bytes of that record.
  std::uint64_t copy_ = 0;       ///< See ticket::copy. 0 if the tenant has to be loaded.
  std::uint64_t rollbacks_ = 0;  ///< circumstances::rollbacks before it was loaded.
  std::uint64_t rollbacks_at_begin_ = 0;
  std::uint64_t clock_offset_ = 0;  ///< From circumstances::steady to record::clock.
  record record_;
  std::unique_ptr<tenant> object_;

  std::vector<request> batch_;
  std::string unsaved_;
  std::int64_t new_version_ = 0;
  std::vector<reply> replies_;
  std::vector<notice> notices_;
};

}  // namespace lifering::tenants_detail
