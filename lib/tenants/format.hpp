// The messages between members and the record in the state store, with their encoding.
//
// A value is its fields in order. A number is a varint, and a text or a map has its size in front.
// The first field is the version of the format, so a member refuses what it can't read in full.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>

namespace lifering::tenants_detail {

inline constexpr std::uint64_t format_version = 1;

/// The permission to send changes to a tenant's holder, which issues it with its replies. It lets
/// the holder refuse a delayed or repeated change that it could otherwise apply twice.
struct ticket {
  /// A random id for each time the tenant is loaded. 0 means no ticket.
  std::uint64_t load_id = 0;
  /// How often the tenant had been saved (record::sequence) when the ticket was issued.
  std::uint64_t sequence = 0;
  std::uint64_t time = 0;  ///< In milliseconds of the holder's monotonic clock.

  static auto fields(auto& self) { return std::tie(self.load_id, self.sequence, self.time); }
};

enum class operation : std::uint8_t { read, change, erase, count_ };

struct request {
  operation type = operation::read;
  std::string key{};  ///< The tenant's key.
  std::string body{};
  std::string idempotency_key{};
  std::uint64_t caller = 0;  ///< Random for each `tenants` object.
  std::uint64_t number = 0;  ///< Rises with each request of that caller.
  /// The slot in which the holder stores the answer, to recognize a repeat of this request. The
  /// changes that one caller has pending for one tenant all have different slots.
  std::uint64_t slot = 0;
  /// The holder's permission for this change. Here `time` is the request's deadline on the holder's
  /// clock, and `sequence` is the tenant's count of saves from before the first attempt.
  ticket change_ticket{};

  static auto fields(auto& self) {
    return std::tie(self.type, self.key, self.body, self.idempotency_key, self.caller, self.number,
                    self.slot, self.change_ticket);
  }
};

enum class reply_type : std::uint8_t {
  // These end the request. reply::text is the answer, or the error message.
  answered,
  rejected,
  too_large,
  full,
  undecodable,
  forgotten,
  // These lead to another attempt.
  needs_ticket,
  redirect,  ///< The text is the holder's address.
  retry,     ///< The text is the reason.
  // An earlier attempt is still waiting at the holder, and will get the reply.
  in_progress,
  count_
};

struct reply {
  reply_type type = reply_type::retry;
  std::string text{};
  ticket new_ticket{};  ///< The permission to send further changes to this holder.
  /// These two repeat request::caller and request::number, to say which request is answered.
  std::uint64_t caller = 0;
  std::uint64_t number = 0;

  static auto fields(auto& self) {
    return std::tie(self.type, self.text, self.new_ticket, self.caller, self.number);
  }
};

/// The stored answer to a change. A repeat of the request gets it, and is not applied again.
struct receipt {
  /// Identifies the request that was answered. It is the request's number, or the hash of its body
  /// if the receipt is stored under an idempotency key.
  std::uint64_t request = 0;
  /// The number of the save (record::sequence) that first stored this receipt.
  std::uint64_t sequence = 0;
  /// The tenant's record::uptime when the change was applied.
  std::uint64_t uptime = 0;
  std::uint64_t wall = 0;  ///< The holder's wall clock when the change was applied.
  reply_type type = reply_type::answered;
  std::string text{};

  static auto fields(auto& self) {
    return std::tie(self.request, self.sequence, self.uptime, self.wall, self.type, self.text);
  }
};
using receipts = std::map<std::string, receipt>;

/// What the state store keeps for one tenant.
struct record {
  std::uint64_t sequence = 0;  ///< Counts the saves.
  /// Answers that were stored up to this save (a value of `sequence`) may have been dropped. A
  /// change that was first sent before that save is refused, since we can't tell whether it was
  /// applied.
  std::uint64_t horizon = 0;
  /// The total milliseconds for which the tenant has been loaded on any member. Stored answers
  /// expire by this measure, which needs no synchronized clocks.
  std::uint64_t uptime = 0;
  receipts by_slot{};   ///< The answers to recent changes, by request::caller and request::slot.
  receipts by_key{};    ///< The answers to changes that had an idempotency key, by that key.
  std::string state{};  ///< The application's tenant object, as encoded by tenant::encode().

  static auto fields(auto& it) {
    return std::tie(it.sequence, it.horizon, it.uptime, it.by_slot, it.by_key, it.state);
  }
};

/// Appends the encoding of a value to `out`.
template <class Value>
void put(std::string& out, const Value& value) {
  if constexpr (std::is_same_v<Value, std::string>) {
    put(out, value.size());
    out += value;
  } else if constexpr (std::is_same_v<Value, receipts>) {
    put(out, value.size());
    for (const auto& [name, each] : value) {
      put(out, name);
      put(out, each);
    }
  } else if constexpr (std::is_class_v<Value>) {
    std::apply([&](const auto&... each) { (put(out, each), ...); }, Value::fields(value));
  } else {
    auto rest = static_cast<std::uint64_t>(value);
    for (; rest > 127; rest >>= 7)
      out += static_cast<char>(rest | 128);
    out += static_cast<char>(rest);
  }
}

/// Reads a value from the front of `in`. Returns false if there is none.
template <class Value>
bool take(std::string_view& in, Value& value) {
  if constexpr (std::is_same_v<Value, std::string>) {
    std::uint64_t size = 0;
    if (!take(in, size) || size > in.size()) return false;
    value = in.substr(0, static_cast<std::size_t>(size));
    in.remove_prefix(value.size());
    return true;
  } else if constexpr (std::is_same_v<Value, receipts>) {
    std::uint64_t left = 0;
    bool is_good = take(in, left);
    for (std::string name; is_good && left > 0; --left)
      is_good = take(in, name) && take(in, value[name]);
    return is_good;
  } else if constexpr (std::is_class_v<Value>) {
    return std::apply([&](auto&... each) { return (take(in, each) && ...); }, Value::fields(value));
  } else if constexpr (std::is_enum_v<Value>) {
    std::uint64_t number = 0;
    if (!take(in, number) || number >= static_cast<std::uint64_t>(Value::count_)) return false;
    value = static_cast<Value>(number);
    return true;
  } else {
    value = 0;
    for (unsigned shift = 0; shift < 64 && !in.empty(); shift += 7) {
      const std::uint64_t byte = static_cast<unsigned char>(in.front());
      in.remove_prefix(1);
      value |= (byte & 127) << shift;
      if (byte < 128) return true;
    }
    return false;
  }
}

template <class Value>
std::string encode(const Value& value) {
  std::string out;
  put(out, format_version);
  put(out, value);
  return out;
}

template <class Value>
std::optional<Value> decode(std::string_view in) {
  std::uint64_t version = 0;
  Value value;
  if (take(in, version) && version == format_version && take(in, value) && in.empty()) return value;
  return std::nullopt;
}

}  // namespace lifering::tenants_detail
