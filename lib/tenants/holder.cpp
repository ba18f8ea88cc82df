#include "tenants/holder.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <utility>

#include "base/run_catching.hpp"
#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// For how long after a load that has found no record the store may create one. Another holder may
/// have created and erased the tenant meanwhile, and its empty record must still be there. The
/// other half of that record's time is a margin for a slow call of the store.
constexpr auto creation_time = state_store::empty_record_time / 2;
/// The application's text in an internal error is truncated after this many bytes.
constexpr std::size_t max_details_size = 1000;
constexpr const char* threw_text = "threw an exception";
constexpr const char* invalid_code_text =
    "rejected a request with an invalid error code (zero or a lifering::errc)";
constexpr const char* lease_ended_text = "the member that held the tenant lost its lease";

std::uint64_t hash_of_body(const request& req) {
  if (req.type == operation::erase) return 0;
  return (std::uint64_t{req.body.size()} + 1) << 32 | crc32(req.body);
}

reply too_large(const std::string& what, std::size_t size, const char* option, std::size_t limit) {
  return {reply_type::too_large, what + " is too large: " + std::to_string(size) + " bytes, but " +
                                     option + " is " + std::to_string(limit)};
}

reply reply_from(response stored) {
  return {.type = stored.type, .text = std::move(stored.text), .code = std::move(stored.code)};
}

/// See record_version::kept_until, for a record that had this state at `time`.
store_time kept_until(std::string_view state, store_time time) {
  return state.empty() ? store_time{} : time + creation_time;
}

}  // namespace

// --- Inputs ---

std::optional<reply> holder::read_inline(std::string_view body, const member_snapshot& now) {
  if (!now.is_held || !is_loaded_ || !object_ || reloads_ != now.reloads) return std::nullopt;
  return read(body);
}

holder::need holder::begin(std::vector<request> batch, const member_snapshot& now) {
  batch_ = std::move(batch);
  if (!now.is_held) return retry_all(lease_ended_text);
  reloads_at_begin_ = now.reloads;
  // A record that can't be decoded is loaded for each batch, so that a repair takes effect.
  if (reloads_ != now.reloads || !decoding_error_.empty()) is_loaded_ = false;
  if (!is_loaded_) discard_object();
  time_ = now.clocks.store;

  bool has_change = false;
  for (const request& each : batch_) {
    if (each.type == operation::read) continue;
    has_change = true;
    const bool has_key = !each.idempotency_key.empty();
    if (has_key) wanted_responses_.push_back(response_name(each));
    if (has_key || each.is_retry || was_rejected_)
      wanted_responses_.push_back(own_response_name(each));
  }
  std::ranges::sort(wanted_responses_);
  wanted_responses_.erase(std::unique(wanted_responses_.begin(), wanted_responses_.end()),
                          wanted_responses_.end());
  // An empty record may have expired, and a new one has to follow its load closely.
  const bool must_load =
      !is_loaded_ || !wanted_responses_.empty() || (has_change && stored_.empty());
  return must_load ? need::load : run_batch(now);
}

holder::need holder::loaded(result<state_record> found, const member_snapshot& now) {
  if (!found) {
    notices_.push_back({notice::kind::store_error, "state store request failed for tenant " +
                                                       base::quoted(known_.key) + ": " +
                                                       found.message()});
    return retry_all(notices_.back().text);
  }
  state_record& record = *found;
  if (known_.is_lost_in(record)) notices_.push_back({notice::kind::rollback, "", reloads_});
  notices_.push_back({notice::kind::loaded});
  if (!is_loaded_ || record.version != known_.version) {
    stored_ = std::move(record.state);
    discard_object();
  }
  is_loaded_ = true;
  known_.version = record.version;
  known_.kept_until = kept_until(stored_, record.time);
  reloads_ = reloads_at_begin_;
  was_rejected_ = false;
  time_ = record.time;
  for (stored_response& each : record.responses)
    found_responses_.emplace(each.name, each);
  return now.is_held ? run_batch(now) : retry_all(lease_ended_text);
}

void holder::saved(const result<bool>& was_made, const member_snapshot& now) {
  if (!was_made) {
    fail_and_unload(notice::kind::store_error, was_made.message());
  } else if (!was_made.value()) {
    was_rejected_ = true;
    fail_and_unload(notice::kind::conflict,
                    "write conflict: another writer has locked or modified the tenant's record");
  } else {
    if (unsaved_) stored_ = *std::move(unsaved_);
    known_.version = new_version_;
    known_.kept_until = kept_until(stored_, time_);
    notices_.push_back({notice::kind::saved});
    // If our lease has ended, tell the callers to retry although the save has succeeded. The next
    // holder may have loaded the tenant before this save, and so may not have these changes.
    now.is_held ? finish_batch() : retry_all(lease_ended_text, true);
  }
}

void holder::abandon(const reply& to_all) {
  if (!new_responses_.empty()) is_loaded_ = false;  // The object has changes that won't be saved.
  replies_.assign(batch_.size(), to_all);
  finish_batch();
}

// --- A batch ---

holder::need holder::run_batch(const member_snapshot& now) {
  // Encoding the state after each change is slow. So we first run the batch without that, and run
  // it again carefully only if a change fails and has to be undone.
  pass quick{now, batch_.size() == 1};
  run(quick);
  if (quick.must_rerun) {
    unsaved_.reset();
    discard_object();
    pass careful{now, true};
    run(careful);
  }
  if (new_responses_.empty()) return finish_batch();
  if (unsaved_ == stored_) unsaved_.reset();
  // The random part keeps this version from being one that a restore has undone.
  const std::int64_t microseconds = time_.time_since_epoch().count() * 1000;
  new_version_ = std::clamp<std::int64_t>(known_.version, microseconds, INT64_MAX - 500) + 1 +
                 static_cast<std::int64_t>(rng_.below(500));
  return need::save;
}

void holder::run(pass& current) {
  replies_.clear();
  new_responses_.clear();
  has_erased_ = false;
  deadline_ = known_.version == 0 ? time_ + creation_time : store_time::max();
  const std::uint64_t began = current.now.steady();
  std::size_t response_size = 0;
  for (const request& req : batch_) {
    const std::uint64_t steady = current.now.steady();
    if (!replies_.empty() && steady >= began + max_batch_time) break;
    if (response_size >= max_batch_response_size) break;
    if (!may_execute(req, current.now.clocks.member, steady))
      replies_.push_back({reply_type::needs_clock_reading});
    else
      replies_.push_back(req.type == operation::read ? read(req.body) : serve(req, current));
    if (current.must_rerun) return;
    response_size += replies_.back().text.size();
  }
  current.must_rerun = current.has_changes && encode_state(current);
  const auto undecodable = std::ranges::find(replies_, reply_type::undecodable, &reply::type);
  if (undecodable != replies_.end())
    notices_.push_back({notice::kind::undecodable, undecodable->text});
}

reply holder::serve(const request& req, pass& current) {
  const bool has_key = !req.idempotency_key.empty();
  if (const auto own = find_response(own_response_name(req))) {
    // Only a later erasure blanks this response. So the tenant was erased during this request.
    if (req.type == operation::erase && own->bytes.empty()) return {reply_type::succeeded};
    return reply_from(decode_response(own->bytes));
  }
  if (req.expires <= time_)
    return {reply_type::forgotten,
            "the write request has expired; an earlier attempt may or may not have been applied"};

  if (const auto first = has_key ? find_response(response_name(req)) : std::nullopt) {
    const response earlier = decode_response(first->bytes);
    reply made = reply_from(earlier);
    if (made.type != reply_type::forgotten && earlier.request_hash != hash_of_body(req)) {
      made = {reply_type::key_reused, "the idempotency key " + base::quoted(req.idempotency_key) +
                                          " was already used for a different request"};
    }
    // A delayed attempt of this request must not be executed after the key has expired.
    if (first->expires < req.expires) keep_response(own_response_name(req), req, made, req.expires);
    return made;
  }

  const reply made = req.type == operation::erase ? erase(current) : change(req, current);
  if (made.type == reply_type::undecodable) return made;
  // Only a change that was applied uses up its idempotency key. But an error is stored too, under
  // the request's own name. Otherwise a delayed duplicate might succeed after the caller was told
  // that the request has failed.
  if (has_key && made.type == reply_type::succeeded)
    keep_response(response_name(req), req, made,
                  std::max(req.expires, time_ + options_.idempotency_time));
  else
    keep_response(own_response_name(req), req, made, req.expires);
  return made;
}

std::optional<stored_response> holder::find_response(const std::string& name) const {
  const auto added = std::ranges::find(new_responses_, name, &stored_response::name);
  if (added != new_responses_.end()) return *added;
  const auto found = found_responses_.find(name);
  if (found == found_responses_.end()) return std::nullopt;
  return stored_response{name, has_erased_ ? "" : found->second.bytes, found->second.expires};
}

void holder::keep_response(std::string name, const request& req, const reply& made,
                           store_time expires) {
  new_responses_.push_back({std::move(name),
                            encode(response{made.type, made.text, hash_of_body(req), made.code}),
                            expires});
  deadline_ = std::min(deadline_, req.expires);
}

reply holder::call_tenant(const auto& function, std::size_t max_size, const char* limit_name) {
  result<std::string> got = std::string();
  const result<> ran = base::run_catching([&] { got = function(); });
  if (!ran) return internal_error_reply(threw_text, ran.message());
  if (tenants::is_rejection(got.error())) {
    return {.type = reply_type::rejected,
            .text = got.message().substr(0, options_.max_request_size),
            .code = {got.error().value(), got.error().category().name()}};
  }
  if (!got) return internal_error_reply(invalid_code_text, got.message());
  if (got->size() > max_size) return too_large("the response", got->size(), limit_name, max_size);
  return {reply_type::succeeded, std::move(*got)};
}

reply holder::internal_error_reply(const char* what, const std::string& details) {
  const std::string text = "a method of tenant " + base::quoted(known_.key) + ' ' + what + ": " +
                           details.substr(0, max_details_size);
  notices_.push_back({notice::kind::tenant_error, text});
  return {reply_type::threw, text};
}

reply holder::read(std::string_view body) {
  if (!ensure_object()) return {reply_type::undecodable, decoding_error_};
  // A state that exceeds a lowered limit must remain readable.
  const std::size_t max_size =
      std::max(options_.max_state_size, state().size()) + options_.max_request_size;
  return call_tenant([&] { return object_->read(body); }, max_size,
                     "max_state_size plus max_request_size");
}

reply holder::change(const request& req, pass& current) {
  if (!ensure_object()) return {reply_type::undecodable, decoding_error_};
  reply made = call_tenant([&] { return object_->change(req.body); }, options_.max_request_size,
                           "max_request_size");
  if (made.type == reply_type::succeeded && current.is_careful)
    made = encode_state(current).value_or(made);

  if (made.type == reply_type::succeeded) {
    current.has_changes = !current.is_careful;
  } else if (current.has_changes) {
    current.must_rerun = true;
  } else {
    // Even if its encoding is unchanged, the object may have changed a field that encode() omits.
    discard_object();
  }
  return made;
}

reply holder::erase(pass& current) {
  unsaved_.emplace();
  discard_object();
  current.has_changes = false;
  // The responses lose their content, but keep their names. Otherwise a retry of an old change
  // would be applied to the new, empty tenant.
  has_erased_ = true;
  for (stored_response& each : new_responses_)
    each.bytes.clear();
  return {reply_type::succeeded};
}

std::optional<reply> holder::encode_state(pass& current) {
  std::string encoded;
  const result<> ran = base::run_catching([&] { encoded = object_->encode(); });
  if (!ran) return internal_error_reply(threw_text, ran.message());
  // Reject a state above `max_state_size` only if it has grown. A member with a higher limit may
  // have stored a larger state, and changes that shrink it must still work.
  if (encoded.size() > std::max(options_.max_state_size, state().size()))
    return too_large("the state", encoded.size(), "max_state_size", options_.max_state_size);
  unsaved_ = std::move(encoded);
  current.has_changes = false;
  return std::nullopt;
}

void holder::discard_object() {
  object_.reset();
  decoding_error_.clear();
}

bool holder::ensure_object() {
  if (object_ || !decoding_error_.empty()) return object_ != nullptr;
  const result<> ran = base::run_catching([&] { object_ = factory_(known_.key, state()); });
  if (object_) return true;
  decoding_error_ = "failed to decode the stored state of tenant " + base::quoted(known_.key) +
                    ": " + (ran ? "the tenant_factory returned null" : ran.message());
  return false;
}

// --- The end of a batch ---

holder::need holder::finish_batch() {
  wanted_responses_ = std::vector<std::string>();
  found_responses_.clear();
  new_responses_ = std::vector<stored_response>();
  unsaved_.reset();
  return need::nothing;
}

holder::need holder::retry_all(const std::string& text, bool may_be_applied) {
  replies_.assign(batch_.size(), {.text = text, .may_be_applied = may_be_applied});
  return finish_batch();
}

/// Fails the batch. The memory may now differ from the store, so the next batch loads again.
void holder::fail_and_unload(notice::kind why, const std::string& text) {
  is_loaded_ = false;
  notices_.push_back(
      {why, "state store request failed for tenant " + base::quoted(known_.key) + ": " + text});
  retry_all(notices_.back().text, why == notice::kind::store_error);
}

}  // namespace lifering::tenants_detail
