// The state machine of one tenant at the member that holds it. It takes a batch of requests, asks
// for a load or a save where it needs one, and then has the replies. It uses no thread and no
// clock. lib/protocols.md has the rules.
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

/// Identifies a version of a record that the state store has acknowledged or returned.
struct record_version {
  std::string key{};
  std::uint64_t sequence = 0;  ///< The number of saves so far (record::sequence).
  std::int64_t version = 0;

  /// Whether `found`, which was loaded later, proves that the store has lost this version. A record
  /// that can't be decoded proves nothing.
  bool is_lost_in(const state_record& found) const;
};

/// This member's clocks and lease state, which are passed to the state machine with each input.
struct member_snapshot {
  std::uint64_t steady = 0;     ///< Its monotonic clock, in milliseconds.
  std::uint64_t wall = 0;       ///< Its wall clock, in milliseconds.
  bool is_held = false;         ///< Its lease on the key is valid.
  std::uint64_t rollbacks = 0;  ///< How often it has seen the state store lose writes.
};

/// Applies requests to one tenant that this member holds. They are processed in batches, so that
/// several changes share one save.
class holder {
 public:
  /// The store call that must follow an input. With `nothing`, replies() is complete.
  enum class need { nothing, load, save };

  /// An event for the log and the counters.
  struct notice {
    enum class kind { saved, conflict, store_error, undecodable, rollback, count_ } type;
    std::string text{};
    /// For `rollback`: the member's count of detected store rollbacks when this tenant was loaded.
    /// It keeps several tenants from counting the same rollback.
    std::uint64_t rollbacks = 0;
  };

  /// The options and the factory must outlive all calls.
  holder(std::string key, const tenants_options& options, const tenant_factory& make, base::rng rng)
      : options_(options), factory_(make), rng_(rng), known_{std::move(key)} {}

  /// Answers a read-only request from memory, while no other requests are being processed. Returns
  /// nothing if the tenant has to be loaded first, or the lease has ended.
  std::optional<reply> read_at_once(std::string_view body, const member_snapshot& now) const;

  /// Begins to process these requests, which share one save. This and loaded() run the
  /// application's code.
  need begin(std::vector<request> batch, const member_snapshot& now);
  /// Continues the batch with the record that was loaded from the store.
  need loaded(result<state_record> found, const member_snapshot& now);
  /// Reports whether the store has accepted write(), and ends the batch.
  void saved(const result<bool>& was_made, const member_snapshot& now);

  /// What has to be saved. It is valid until saved().
  state_write write() const { return {known_.key, known_.version, new_version_, unsaved_}; }
  /// The record that was loaded or saved last.
  const record_version& known() const { return known_; }
  /// One reply for each request of the batch, in the same order.
  std::vector<reply>& replies() { return replies_; }
  std::vector<notice>& notices() { return notices_; }

 private:
  /// One run through the batch of requests. If `is_careful`, the state is encoded after every
  /// change, which is slow but allows undoing a single change that fails.
  struct pass {
    const member_snapshot& now;
    bool is_careful;
    std::uint64_t bytes_by_slot = 0;  ///< The size of the stored answers in record::by_slot.
    std::uint64_t bytes_by_key = 0;   ///< The size of the stored answers in record::by_key.
    bool has_receipts = false;        ///< An answer was added to the record, so it has to be saved.
    bool has_changes = false;         ///< The tenant object has changes that record::state lacks.
    /// A change has failed while `is_careful` was off, so the batch must be run again with it on.
    bool must_rerun = false;
  };

  /// Whether the tenant is loaded, and the store has not been seen to lose writes since.
  bool is_current(const member_snapshot& now) const {
    return load_id_ && rollbacks_ == now.rollbacks;
  }
  need run_batch(const member_snapshot& now);
  /// Executes all requests of the batch, and fills `replies_`.
  void run(pass& current);
  /// Handles a change: returns the stored answer (receipt) if it is a repeat, refuses it, or
  /// executes it and stores its answer.
  reply serve(const request& asked, pass& current);
  /// Applies a change or an erase, unless an answer is already stored under its idempotency key.
  reply execute(const request& asked, pass& current);
  /// Makes the answer to store for a change. `asked` identifies the request; see receipt::request.
  receipt receipt_for(std::uint64_t asked, const reply& made, const pass& current) const;
  /// The error reply for a tenant whose stored answers have reached `answers_max`.
  reply receipts_full() const;
  /// These three apply one request to the application's tenant object.
  reply read(std::string_view body) const;
  reply change(const request& asked, pass& current);
  reply erase(pass& current);
  /// Encodes the tenant object into record::state. If that fails, returns the error reply.
  std::optional<reply> encode_state(pass& current);
  /// Removes the stored answers that have expired from the tenant's record.
  void drop_old_receipts(pass& current);
  /// Resets the tenant in memory to the stored record.
  void restore();
  /// Creates the application's tenant object from record::state.
  void make_object();
  need finish_batch(const member_snapshot& now);
  /// Ends the batch by giving all its requests this error reply.
  need refuse_all(reply_type type, const std::string& text);
  /// Fails all requests of the batch, and makes the next batch load the tenant again.
  need fail_and_unload(notice::kind why, const std::string& text);

  const tenants_options& options_;
  const tenant_factory& factory_;
  base::rng rng_;

  record_version known_;       ///< The version that was loaded or saved last.
  std::string stored_;         ///< The encoded record that `known_` identifies.
  std::uint64_t load_id_ = 0;  ///< See ticket::load_id. It is 0 if the tenant has to be loaded.
  /// How often the store had been found to lose writes when we loaded the tenant. If the member's
  /// count has risen since, the tenant must be loaded again.
  std::uint64_t rollbacks_ = 0;
  /// The same count when the current batch began. It becomes `rollbacks_` if the batch loads.
  std::uint64_t rollbacks_at_begin_ = 0;
  /// Added to the monotonic clock, this gives the tenant's total time in memory (record::uptime).
  std::uint64_t uptime_offset_ = 0;
  record record_;  ///< The tenant's decoded record, including changes that are not saved yet.
  std::unique_ptr<tenant> object_;  ///< The application's object for this tenant.

  std::vector<request> batch_;    ///< The requests being processed, which share one save.
  std::string unsaved_;           ///< The encoded record that is being saved.
  std::int64_t new_version_ = 0;  ///< The version that `unsaved_` will have in the store.
  std::vector<reply> replies_;
  std::vector<notice> notices_;
};

}  // namespace lifering::tenants_detail
