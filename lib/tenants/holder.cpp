#include "tenants/holder.hpp"

#include <algorithm>
#include <lifering/ring/hash.hpp>
#include <stdexcept>
#include <utility>

#include "base/run_catching.hpp"
#include "base/text.hpp"

namespace lifering::tenants_detail {
namespace {

/// A receipt in a slot lasts a minute in memory. A tenant that is seldom there would collect them,
/// so they also go after a day by the wall clock, or after a minute if they have reached their
/// limit. The horizon makes all of that safe.
constexpr std::uint64_t slot_time = 60'000;
constexpr std::uint64_t slot_wall_time = 24 * 3600'000;
constexpr const char* lease_is_over = "the holder's lease has run out";

std::uint64_t size_of(const receipts::value_type& each) {
  return each.first.size() + each.second.text.size() + 32;
}

std::uint64_t size_of(const receipts& all) {
  std::uint64_t bytes = 0;
  for (const auto& each : all)
    bytes += size_of(each);
  return bytes;
}

std::uint64_t fingerprint_of(const request& asked) {
  if (asked.what == operation::erase) return 0;
  return (std::uint64_t{asked.body.size()} + 1) << 32 | crc32(asked.body);
}

reply too_large(const std::string& what, std::size_t size, const char* option, std::size_t limit) {
  return {outcome::too_large, what + " would have " + std::to_string(size) + " bytes, and " +
                                  option + " is " + std::to_string(limit)};
}

}  // namespace

bool mark::is_lost_in(const state_record& found) const {
  if (version == 0 || found.version == version) return false;
  const auto content = decode<record>(found.bytes);
  return found.version == 0 || (content && content->sequence <= sequence);
}

// --- Inputs ---

std::optional<reply> holder::read_at_once(std::string_view body, const circumstances& now) const {
  return now.is_held && is_current(now) ? std::optional(read(body)) : std::nullopt;
}

holder::need holder::begin(std::vector<request> batch, const circumstances& now) {
  batch_ = std::move(batch);
  rollbacks_at_begin_ = now.rollbacks;
  return now.is_held && !is_current(now) ? need::load : run_batch(now);
}

holder::need holder::loaded(result<state_record> found, const circumstances& now) {
  if (!found) return forget(notice::kind::store_error, found.message);
  if (known_.is_lost_in(found.value)) notices_.push_back({notice::kind::rollback, "", rollbacks_});
  known_.version = found.value.version;
  stored_ = std::move(found.value.bytes);
  if (const result<> restored = base::run_catching([&] { restore(); }); !restored) {
    known_.version = 0;
    return forget(notice::kind::undecodable, restored.message);
  }
  known_.sequence = record_.sequence;
  copy_ = rng_.next() | 1;
  rollbacks_ = rollbacks_at_begin_;
  clock_offset_ = record_.clock - now.steady;
  return run_batch(now);
}

void holder::saved(const result<bool>& was_made, const circumstances& now) {
  std::string bytes = std::exchange(unsaved_, {});
  if (!was_made) {
    forget(notice::kind::store_error, was_made.message);
  } else if (!was_made.value) {
    forget(notice::kind::conflict, "its record is locked, or somebody else has changed it");
  } else {
    stored_ = std::move(bytes);
    known_.sequence = record_.sequence;
    known_.version = new_version_;
    notices_.push_back({notice::kind::saved});
    // Otherwise a successor may have loaded before this save, and its reads would miss the changes.
    now.is_held ? conclude(now) : refuse_all(outcome::again, lease_is_over);
  }
}

// --- A batch ---

holder::need holder::run_batch(const circumstances& now) {
  if (!now.is_held) return refuse_all(outcome::again, lease_is_over);
  // Encoding after each change would be slow, so we do that only to find and undo one that fails.
  pass quick{now, batch_.size() == 1};
  pass careful{now, true};
  const result<> ran = base::run_catching([&] {
    run(quick);
    if (!quick.has_failed) return;
    restore();
    run(careful);
  });
  if (!ran) return forget(notice::kind::undecodable, ran.message);
  if (!(quick.has_failed ? careful : quick).has_receipts) return conclude(now);
  record_.sequence = known_.sequence + 1;
  unsaved_ = encode(record_);
  new_version_ = static_cast<std::int64_t>(rng_.next() >> 1 | 1);
  return need::save;
}

void holder::run(pass& current) {
  replies_.clear();
  if (std::ranges::any_of(batch_, [](const request& each) { return each.what != operation::read; }))
    drop_old_receipts(current);
  for (const request& asked : batch_) {
    replies_.push_back(asked.what == operation::read ? read(asked.body) : serve(asked, current));
    if (current.has_failed) return;
  }
  current.has_failed = current.has_changes && encode_state(current);
}

reply holder::serve(const request& asked, pass& current) {
  std::string slot;
  put(slot, asked.caller);
  put(slot, asked.slot);
  const auto before = record_.by_slot.find(slot);
  const bool has_slot = before != record_.by_slot.end();
  if (has_slot && before->second.request == asked.number)
    return {before->second.what, before->second.text};
  if (has_slot && before->second.request > asked.number)
    return {outcome::again, "its caller has finished with it"};
  if (asked.permit.copy != copy_ || asked.permit.time <= current.now.steady)
    return {outcome::needs_ticket};
  if (asked.permit.sequence < record_.horizon)
    return {outcome::forgotten, "the change is so old that its answer may have been dropped"};
  const std::uint64_t other_slots = current.bytes_by_slot - (has_slot ? size_of(*before) : 0);
  if (other_slots >= options_.answers_max && asked.what != operation::erase) return full();

  // Every outcome gets a receipt, since a repeat of the request might otherwise have another.
  const reply made = execute(asked, current);
  const auto kept =
      record_.by_slot.insert_or_assign(slot, receipt_for(asked.number, made, current));
  current.bytes_by_slot = other_slots + size_of(*kept.first);
  current.has_receipts = true;
  return made;
}

/// Applies the request, unless its idempotency key has an answer.
reply holder::execute(const request& asked, pass& current) {
  const std::string& name = asked.idempotency_key;
  const auto apply = [&] {
    return asked.what == operation::erase ? erase(current) : change(asked, current);
  };
  if (name.empty()) return apply();
  if (const auto first = record_.by_key.find(name); first != record_.by_key.end()) {
    if (first->second.what == outcome::forgotten || first->second.request == fingerprint_of(asked))
      return {first->second.what, first->second.text};
    return {outcome::rejected,
            "the idempotency key " + base::quoted(name) + " was used for another request"};
  }
  if (current.bytes_by_key >= options_.answers_max) return full();
  const reply made = apply();
  const auto kept = record_.by_key.emplace(name, receipt_for(fingerprint_of(asked), made, current));
  current.bytes_by_key += size_of(*kept.first);
  return made;
}

receipt holder::receipt_for(std::uint64_t asked, const reply& made, const pass& current) const {
  return {asked, known_.sequence + 1, record_.clock, current.now.wall, made.what, made.text};
}

reply holder::full() const {
  return {outcome::full, "the stored answers of " + base::quoted(known_.key) +
                             " have reached answers_max, which is " +
                             std::to_string(options_.answers_max) + "; try again later"};
}

reply holder::read(std::string_view body) const {
  reply made{outcome::answered};
  const result<> ran = base::run_catching([&] { made.text = object_->read(body); });
  return ran ? made : reply{outcome::rejected, ran.message};
}

reply holder::change(const request& asked, pass& current) {
  reply made{outcome::answered};
  const result<> ran = base::run_catching([&] { made.text = object_->change(asked.body); });
  if (!ran) made = {outcome::rejected, ran.message.substr(0, options_.request_max)};
  if (made.text.size() > options_.request_max)
    made = too_large("the answer", made.text.size(), "request_max", options_.request_max);
  current.has_changes = !current.is_careful;
  if (made.what == outcome::answered && current.is_careful)
    made = encode_state(current).value_or(made);

  if (made.what == outcome::answered) return made;
  current.has_failed = !current.is_careful;
  if (current.is_careful) make_object();
  return made;
}

reply holder::erase(pass& current) {
  record_.state.clear();
  make_object();
  current.has_changes = false;
  // The receipts stay without their content, so that a repeat isn't applied to the new tenant.
  const auto blank = [](receipt& each) {
    each.what = outcome::forgotten;
    each.text.clear();
  };
  for (auto& [slot, each] : record_.by_slot) {
    if (!each.text.empty()) blank(each);
  }
  // A fingerprint would give a short request away. That of an earlier erasure is 0.
  for (auto& [key, each] : record_.by_key) {
    if (std::exchange(each.request, 0) != 0) blank(each);
  }
  return {outcome::answered};
}

/// Returns the failure, if any.
std::optional<reply> holder::encode_state(pass& current) {
  std::string state;
  const result<> ran = base::run_catching([&] { state = object_->encode(); });
  if (!ran) return reply{outcome::rejected, ran.message.substr(0, options_.request_max)};
  // A member with a greater limit may have stored it, and it must be able to shrink.
  if (state.size() > std::max(options_.state_max, record_.state.size()))
    return too_large("the state", state.size(), "state_max", options_.state_max);
  record_.state = std::move(state);
  current.has_changes = false;
  return std::nullopt;
}

void holder::drop_old_receipts(pass& current) {
  const std::uint64_t clock = record_.clock = current.now.steady + clock_offset_;
  const std::uint64_t wall = current.now.wall;
  const std::uint64_t wall_time =
      size_of(record_.by_slot) >= options_.answers_max ? slot_time : slot_wall_time;
  std::erase_if(record_.by_slot, [&](const auto& named) {
    const receipt& each = named.second;
    const bool is_old = each.clock + slot_time <= clock || each.wall + wall_time <= wall;
    if (is_old) record_.horizon = std::max(record_.horizon, each.sequence);
    return is_old;
  });
  const auto time = static_cast<std::uint64_t>(options_.idempotency_time.count());
  const bool is_full = size_of(record_.by_key) >= options_.answers_max;
  std::erase_if(record_.by_key, [&](const auto& named) {
    return named.second.clock + time <= clock || (is_full && named.second.wall + time <= wall);
  });
  current.bytes_by_slot = size_of(record_.by_slot);
  current.bytes_by_key = size_of(record_.by_key);
}

/// Goes back to the stored record. Throws if that can't be decoded.
void holder::restore() {
  auto content = known_.version == 0 ? record{} : decode<record>(stored_);
  if (!content) throw std::runtime_error("it is damaged, or a later version of lifering wrote it");
  record_ = *std::move(content);
  make_object();
}

void holder::make_object() {
  object_.reset();
  object_ = make_(known_.key, record_.state);
  if (!object_) throw std::runtime_error("the tenant_factory has returned null");
}

// --- The end of a batch ---

holder::need holder::conclude(const circumstances& now) {
  for (reply& each : replies_) {
    each.offer = {copy_, known_.sequence, now.steady};
    if (each.what == outcome::forgotten && each.text.empty())
      each.text = "the tenant was erased after this change, and the answer with it";
  }
  batch_.clear();
  return need::nothing;
}

holder::need holder::refuse_all(outcome what, const std::string& text) {
  replies_.assign(batch_.size(), {what, text});
  batch_.clear();
  return need::nothing;
}

/// The memory may differ from the store, so nothing is answered from it again.
holder::need holder::forget(notice::kind why, const std::string& text) {
  copy_ = 0;
  const bool is_undecodable = why == notice::kind::undecodable;
  notices_.push_back(
      {why, (is_undecodable ? "the state store has a record that can't be decoded, for "
                            : "the state store fails for ") +
                base::quoted(known_.key) + ": " + text});
  return refuse_all(is_undecodable ? outcome::undecodable : outcome::again, notices_.back().text);
}

}  // namespace lifering::tenants_detail
