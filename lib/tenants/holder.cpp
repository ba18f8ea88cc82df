#include "tenants/holder.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <stdexcept>
#include <utility>

#include "base/run_catching.hpp"
#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// For how many milliseconds the answer to a change is stored, to recognize a repeat of the
/// request. The first limit counts only the time for which the tenant is loaded. The second is by
/// the wall clock, for tenants that are seldom loaded. Once the answers fill `answers_max`, the
/// first limit applies by the wall clock too. Dropping an answer is safe, because record::horizon
/// then makes us refuse a repeat.
constexpr std::uint64_t receipt_lifetime = 60'000;
constexpr std::uint64_t receipt_wall_lifetime = 24 * 3600'000;
constexpr const char* lease_ended_text = "the holder's lease has run out";

std::uint64_t size_of(const receipts::value_type& each) {
  return each.first.size() + each.second.text.size() + 32;
}

std::uint64_t size_of(const receipts& all) {
  std::uint64_t bytes = 0;
  for (const auto& each : all)
    bytes += size_of(each);
  return bytes;
}

std::uint64_t hash_of_body(const request& asked) {
  if (asked.type == operation::erase) return 0;
  return (std::uint64_t{asked.body.size()} + 1) << 32 | crc32(asked.body);
}

reply too_large(const std::string& subject, std::size_t size, const char* option,
                std::size_t limit) {
  return {reply_type::too_large, subject + " would have " + std::to_string(size) + " bytes, and " +
                                     option + " is " + std::to_string(limit)};
}

}  // namespace

bool record_version::is_lost_in(const state_record& found) const {
  if (version == 0 || found.version == version) return false;
  const auto content = decode<record>(found.bytes);
  return found.version == 0 || (content && content->sequence <= sequence);
}

// --- Inputs ---

std::optional<reply> holder::read_at_once(std::string_view body, const member_snapshot& now) const {
  return now.is_held && is_current(now) ? std::optional(read(body)) : std::nullopt;
}

holder::need holder::begin(std::vector<request> batch, const member_snapshot& now) {
  batch_ = std::move(batch);
  rollbacks_at_begin_ = now.rollbacks;
  return now.is_held && !is_current(now) ? need::load : run_batch(now);
}

holder::need holder::loaded(result<state_record> found, const member_snapshot& now) {
  if (!found) return fail_and_unload(notice::kind::store_error, found.message);
  if (known_.is_lost_in(found.value)) notices_.push_back({notice::kind::rollback, "", rollbacks_});
  known_.version = found.value.version;
  stored_ = std::move(found.value.bytes);
  if (const result<> restored = base::run_catching([&] { restore(); }); !restored) {
    known_.version = 0;
    return fail_and_unload(notice::kind::undecodable, restored.message);
  }
  known_.sequence = record_.sequence;
  load_id_ = rng_.next() | 1;
  rollbacks_ = rollbacks_at_begin_;
  uptime_offset_ = record_.uptime - now.steady;
  return run_batch(now);
}

void holder::saved(const result<bool>& was_made, const member_snapshot& now) {
  std::string bytes = std::exchange(unsaved_, {});
  if (!was_made) {
    fail_and_unload(notice::kind::store_error, was_made.message);
  } else if (!was_made.value) {
    fail_and_unload(notice::kind::conflict,
                    "its record is locked, or somebody else has changed it");
  } else {
    stored_ = std::move(bytes);
    known_.sequence = record_.sequence;
    known_.version = new_version_;
    notices_.push_back({notice::kind::saved});
    // If our lease has ended, tell the callers to retry although the save has succeeded. The next
    // holder may have loaded the tenant before this save, and so may not have these changes.
    now.is_held ? finish_batch(now) : refuse_all(reply_type::retry, lease_ended_text);
  }
}

// --- A batch ---

holder::need holder::run_batch(const member_snapshot& now) {
  if (!now.is_held) return refuse_all(reply_type::retry, lease_ended_text);
  // Encoding the state after each change is slow. So we first run the batch without that, and run
  // it again carefully only if a change fails and has to be undone.
  pass quick{now, batch_.size() == 1};
  pass careful{now, true};
  const result<> ran = base::run_catching([&] {
    run(quick);
    if (!quick.must_rerun) return;
    restore();
    run(careful);
  });
  if (!ran) return fail_and_unload(notice::kind::undecodable, ran.message);
  if (!(quick.must_rerun ? careful : quick).has_receipts) return finish_batch(now);
  record_.sequence = known_.sequence + 1;
  unsaved_ = encode(record_);
  new_version_ = static_cast<std::int64_t>(rng_.next() >> 1 | 1);
  return need::save;
}

void holder::run(pass& current) {
  replies_.clear();
  if (std::ranges::any_of(batch_, [](const request& each) { return each.type != operation::read; }))
    drop_old_receipts(current);
  for (const request& asked : batch_) {
    replies_.push_back(asked.type == operation::read ? read(asked.body) : serve(asked, current));
    if (current.must_rerun) return;
  }
  current.must_rerun = current.has_changes && encode_state(current);
}

reply holder::serve(const request& asked, pass& current) {
  std::string slot;
  put(slot, asked.caller);
  put(slot, asked.slot);
  const auto before = record_.by_slot.find(slot);
  const bool has_slot = before != record_.by_slot.end();
  if (has_slot && before->second.request == asked.number)
    return {before->second.type, before->second.text};
  if (has_slot && before->second.request > asked.number)
    return {reply_type::retry, "its caller has finished with it"};
  if (asked.change_ticket.load_id != load_id_ || asked.change_ticket.time <= current.now.steady)
    return {reply_type::needs_ticket};
  if (asked.change_ticket.sequence < record_.horizon)
    return {reply_type::forgotten, "the change is so old that its answer may have been dropped"};
  const std::uint64_t other_slots = current.bytes_by_slot - (has_slot ? size_of(*before) : 0);
  if (other_slots >= options_.answers_max && asked.type != operation::erase) return receipts_full();

  // Store the answer even if it is an error. Otherwise a repeat of the request might succeed after
  // the caller was told that it has failed.
  const reply made = execute(asked, current);
  const auto kept =
      record_.by_slot.insert_or_assign(slot, receipt_for(asked.number, made, current));
  current.bytes_by_slot = other_slots + size_of(*kept.first);
  current.has_receipts = true;
  return made;
}

/// Applies the request, unless an answer is already stored under its idempotency key.
reply holder::execute(const request& asked, pass& current) {
  const std::string& name = asked.idempotency_key;
  const auto apply = [&] {
    return asked.type == operation::erase ? erase(current) : change(asked, current);
  };
  if (name.empty()) return apply();
  if (const auto first = record_.by_key.find(name); first != record_.by_key.end()) {
    if (first->second.type == reply_type::forgotten || first->second.request == hash_of_body(asked))
      return {first->second.type, first->second.text};
    return {reply_type::rejected,
            "the idempotency key " + base::quoted(name) + " was used for another request"};
  }
  if (current.bytes_by_key >= options_.answers_max) return receipts_full();
  const reply made = apply();
  const auto kept = record_.by_key.emplace(name, receipt_for(hash_of_body(asked), made, current));
  current.bytes_by_key += size_of(*kept.first);
  return made;
}

receipt holder::receipt_for(std::uint64_t asked, const reply& made, const pass& current) const {
  return {asked, known_.sequence + 1, record_.uptime, current.now.wall, made.type, made.text};
}

reply holder::receipts_full() const {
  return {reply_type::full, "the stored answers of " + base::quoted(known_.key) +
                                " have reached answers_max, which is " +
                                std::to_string(options_.answers_max) + "; try again later"};
}

reply holder::read(std::string_view body) const {
  reply made{reply_type::answered};
  const result<> ran = base::run_catching([&] { made.text = object_->read(body); });
  return ran ? made : reply{reply_type::rejected, ran.message};
}

reply holder::change(const request& asked, pass& current) {
  reply made{reply_type::answered};
  const result<> ran = base::run_catching([&] { made.text = object_->change(asked.body); });
  if (!ran) made = {reply_type::rejected, ran.message.substr(0, options_.request_max)};
  if (made.text.size() > options_.request_max)
    made = too_large("the answer", made.text.size(), "request_max", options_.request_max);
  current.has_changes = !current.is_careful;
  if (made.type == reply_type::answered && current.is_careful)
    made = encode_state(current).value_or(made);

  if (made.type == reply_type::answered) return made;
  current.must_rerun = !current.is_careful;
  if (current.is_careful) make_object();
  return made;
}

reply holder::erase(pass& current) {
  record_.state.clear();
  make_object();
  current.has_changes = false;
  // Erase the texts of the stored answers, but keep their entries. Otherwise a repeat of an old
  // change would be applied to the new, empty tenant.
  const auto blank = [](receipt& each) {
    each.type = reply_type::forgotten;
    each.text.clear();
  };
  for (auto& [slot, each] : record_.by_slot) {
    if (!each.text.empty()) blank(each);
  }
  // Erase the stored hashes of the requests too, since a short request could be guessed from its
  // hash. Entries whose hash is already 0 hold no data of the tenant.
  for (auto& [key, each] : record_.by_key) {
    if (std::exchange(each.request, 0) != 0) blank(each);
  }
  return {reply_type::answered};
}

/// Encodes the tenant object into record::state. If that fails, returns the error reply.
std::optional<reply> holder::encode_state(pass& current) {
  std::string state;
  const result<> ran = base::run_catching([&] { state = object_->encode(); });
  if (!ran) return reply{reply_type::rejected, ran.message.substr(0, options_.request_max)};
  // Refuse a state above `state_max` only if it has grown. A member with a higher limit may have
  // stored a larger state, and changes that shrink it must still work.
  if (state.size() > std::max(options_.state_max, record_.state.size()))
    return too_large("the state", state.size(), "state_max", options_.state_max);
  record_.state = std::move(state);
  current.has_changes = false;
  return std::nullopt;
}

void holder::drop_old_receipts(pass& current) {
  const std::uint64_t now = record_.uptime = current.now.steady + uptime_offset_;
  const std::uint64_t wall = current.now.wall;
  const std::uint64_t wall_lifetime =
      size_of(record_.by_slot) >= options_.answers_max ? receipt_lifetime : receipt_wall_lifetime;
  std::erase_if(record_.by_slot, [&](const auto& named) {
    const receipt& each = named.second;
    const bool is_old = each.uptime + receipt_lifetime <= now || each.wall + wall_lifetime <= wall;
    if (is_old) record_.horizon = std::max(record_.horizon, each.sequence);
    return is_old;
  });
  const auto time = static_cast<std::uint64_t>(options_.idempotency_time.count());
  const bool is_full = size_of(record_.by_key) >= options_.answers_max;
  std::erase_if(record_.by_key, [&](const auto& named) {
    return named.second.uptime + time <= now || (is_full && named.second.wall + time <= wall);
  });
  current.bytes_by_slot = size_of(record_.by_slot);
  current.bytes_by_key = size_of(record_.by_key);
}

/// Resets the memory to the stored record. Throws if that can't be decoded.
void holder::restore() {
  auto content = known_.version == 0 ? record{} : decode<record>(stored_);
  if (!content) throw std::runtime_error("it is damaged, or a later version of lifering wrote it");
  record_ = *std::move(content);
  make_object();
}

void holder::make_object() {
  object_.reset();
  object_ = factory_(known_.key, record_.state);
  if (!object_) throw std::runtime_error("the tenant_factory has returned null");
}

// --- The end of a batch ---

holder::need holder::finish_batch(const member_snapshot& now) {
  for (reply& each : replies_) {
    each.new_ticket = {load_id_, known_.sequence, now.steady};
    if (each.type == reply_type::forgotten && each.text.empty())
      each.text = "the tenant was erased after this change, and the answer with it";
  }
  batch_.clear();
  return need::nothing;
}

holder::need holder::refuse_all(reply_type type, const std::string& text) {
  replies_.assign(batch_.size(), {type, text});
  batch_.clear();
  return need::nothing;
}

/// Fails the batch. The memory may now differ from the store, so the next batch loads again.
holder::need holder::fail_and_unload(notice::kind why, const std::string& text) {
  load_id_ = 0;
  const bool is_undecodable = why == notice::kind::undecodable;
  notices_.push_back(
      {why, (is_undecodable ? "the state store has a record that can't be decoded, for "
                            : "the state store fails for ") +
                base::quoted(known_.key) + ": " + text});
  return refuse_all(is_undecodable ? reply_type::undecodable : reply_type::retry,
                    notices_.back().text);
}

}  // namespace lifering::tenants_detail
