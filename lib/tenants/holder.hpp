// The state machine of one tenant at the member that holds it. It takes a batch of requests,
// requests a load or a save where it needs one, and then has the replies. It uses no thread, and no
// clock but the one that it is given. lib/protocols.md has the rules.
#pragma once

#include <cstdint>
#include <lifering/tenants.hpp>
#include <map>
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
  /// It increases with each save, and is about the save's store_time in microseconds. So it also
  /// increases after the record has been removed or restored, and it orders the saves of different
  /// tenants.
  std::int64_t version = 0;
  store_time kept_until{};  ///< Until then the record exists, even if its tenant is erased.

  /// Whether `found`, which was loaded later, proves that the store has lost this version.
  bool is_lost_in(const state_record& found) const {
    return found.version < version && (found.version != 0 || found.time < kept_until);
  }
};

/// This member's clocks and lease state, which are passed to the state machine with each input.
struct member_snapshot {
  clock_reading clocks{};
  bool is_held = false;  ///< Its lease on the key is valid.
  /// How often it has learned that the store may no longer have what is in memory.
  std::uint64_t reloads = 0;
  /// If set, it reads clock_reading::steady anew, because the application's functions take time.
  std::uint64_t (*read_steady)() = nullptr;

  std::uint64_t steady() const { return read_steady != nullptr ? read_steady() : clocks.steady; }
};

/// Whether this attempt is addressed to `member`, and its deadline has not passed by that member's
/// clock `steady`.
inline bool may_execute(const request& req, std::uint64_t member, std::uint64_t steady) {
  return req.holder == member && steady < req.deadline;
}

/// Applies requests to one tenant that this member holds. They are processed in batches, so that
/// several changes share one save.
class holder {
 public:
  /// The store call that must follow an input. With `nothing`, replies() is complete.
  enum class need { nothing, load, save };

  /// An event for the log and the counters.
  struct notice {
    enum class kind {
      loaded,
      saved,
      conflict,
      store_error,
      tenant_error,
      undecodable,
      rollback
    } type;
    std::string text{};
    /// For `rollback`: member_snapshot::reloads from when this tenant was loaded. It keeps several
    /// tenants from counting the same rollback.
    std::uint64_t reloads = 0;
  };

  /// Once the application's functions have run for this many milliseconds, the batch is saved, its
  /// replies are sent, and its other requests are left for the next.
  static constexpr std::uint64_t max_batch_time = 50;
  /// The same applies once the responses have this many bytes, because all of them stay in memory
  /// until the batch ends.
  static constexpr std::size_t max_batch_response_size = 8 << 20;

  /// The options and the factory must outlive all calls.
  holder(std::string key, const tenants_options& options, const tenant_factory& make, base::rng rng)
      : options_(options), factory_(make), rng_(rng), known_{std::move(key)} {}

  /// Executes a read from memory, while no other requests are being processed. Returns
  /// nothing if the tenant has to be loaded first, or the lease has ended.
  std::optional<reply> read_inline(std::string_view body, const member_snapshot& now);

  /// Begins to process these requests, which share one save. This and loaded() run the
  /// application's code.
  need begin(std::vector<request> batch, const member_snapshot& now);
  /// Continues the batch with the result of query().
  need loaded(result<state_record> found, const member_snapshot& now);
  /// Reports whether the store has accepted write(), and ends the batch.
  void saved(const result<bool>& was_made, const member_snapshot& now);

  /// Ends the batch with this reply to each request, instead of the load or the save that it needs.
  void abandon(const reply& to_all);

  /// Destroys the application's object. It is created again when a request needs it.
  void discard_object();
  bool has_object() const { return object_ != nullptr; }
  /// Whether the state is in memory, so that a load normally returns only responses.
  bool is_loaded() const { return is_loaded_; }

  /// What has to be loaded. It is valid until loaded().
  state_query query() const {
    return {known_.key, is_loaded_ ? known_.version : 0, wanted_responses_};
  }
  /// What has to be saved. It is valid until saved().
  state_write write() const {
    return {.key = known_.key,
            .old_version = known_.version,
            .new_version = new_version_,
            .state = state(),
            .responses = new_responses_,
            .blanks_responses = has_erased_,
            .deadline = deadline_,
            .is_state_unchanged = !unsaved_ && !stored_.empty()};
  }
  /// The record that was loaded or saved last.
  const record_version& known() const { return known_; }
  /// The size of the stored state.
  std::size_t size() const { return stored_.size(); }

  /// The replies to the batch's first requests, in the same order. There is at least one.
  std::vector<reply>& replies() { return replies_; }
  /// The requests of the batch. Those that have no reply belong at the start of the next one.
  std::vector<request>& batch() { return batch_; }
  std::vector<notice>& notices() { return notices_; }

 private:
  /// One run through the batch of requests. If `is_careful`, the state is encoded after every
  /// change, which is slow but allows undoing a single change that fails.
  struct pass {
    const member_snapshot& now;
    bool is_careful;
    bool has_changes = false;  ///< The tenant object has changes that state() lacks.
    /// A change has failed while `is_careful` was off, so the batch must be run again with it on.
    bool must_rerun = false;
  };

  /// The encoded state, including the changes that are not saved yet.
  const std::string& state() const { return unsaved_ ? *unsaved_ : stored_; }
  need run_batch(const member_snapshot& now);
  /// Executes the requests of the batch, and fills `replies_`.
  void run(pass& current);
  /// Handles a change: returns its stored response if it is a retry, rejects it, or executes it.
  reply serve(const request& req, pass& current);
  /// The response of that name, from this batch or from its load.
  std::optional<stored_response> find_response(const std::string& name) const;
  /// Adds the response to the next save.
  void keep_response(std::string name, const request& req, const reply& made, store_time expires);
  /// These three apply one request to the application's tenant object.
  reply read(std::string_view body);
  reply change(const request& req, pass& current);
  reply erase(pass& current);
  /// Calls change() or read() of the tenant object. Its response may have `max_size` bytes.
  reply call_tenant(const auto& function, std::size_t max_size, const char* limit_name);
  /// Reports a failure of the application's code, and returns the reply. `what` completes the
  /// sentence "a method of tenant KEY ...".
  reply internal_error_reply(const char* what, const std::string& details);
  /// Encodes the tenant object into `unsaved_`. If that fails, returns the error reply.
  std::optional<reply> encode_state(pass& current);
  /// Creates the application's tenant object from state(), unless it exists. Returns false if the
  /// state can't be decoded. An erasure never calls it, so it works even if the factory crashes.
  bool ensure_object();
  need finish_batch();
  /// Ends the batch by telling all its callers to try again.
  need retry_all(const std::string& text, bool may_be_applied = false);
  /// Fails all requests of the batch, and makes the next batch load the tenant again.
  void fail_and_unload(notice::kind why, const std::string& text);

  const tenants_options& options_;
  const tenant_factory& factory_;
  base::rng rng_;

  record_version known_;  ///< The version that was loaded or saved last.
  std::string stored_;    ///< The state that `known_` identifies.
  /// False if the next batch has to load the tenant. After a failed save, `object_` may have
  /// changes that the store lacks. The next batch destroys it, because saved() must not run the
  /// application's code.
  bool is_loaded_ = false;
  std::unique_ptr<tenant> object_;  ///< The application's object, or null until it is needed.
  std::string decoding_error_;      ///< Why the factory has failed for state(), if it has.
  /// member_snapshot::reloads from before the last load, and from the start of this batch.
  std::uint64_t reloads_ = 0;
  std::uint64_t reloads_at_begin_ = 0;
  /// The last save was rejected, perhaps because a response existed. So all are looked for next
  /// time.
  bool was_rejected_ = false;

  std::vector<request> batch_;  ///< The requests being processed, which share one save.
  store_time time_{};           ///< The time of the batch's load, or else an estimate.
  std::vector<std::string> wanted_responses_;
  std::map<std::string, stored_response> found_responses_;  ///< By name.
  // The next save.
  std::optional<std::string> unsaved_;
  std::vector<stored_response> new_responses_;
  bool has_erased_ = false;
  store_time deadline_{};
  std::int64_t new_version_ = 0;

  std::vector<reply> replies_;
  std::vector<notice> notices_;
};

}  // namespace lifering::tenants_detail
