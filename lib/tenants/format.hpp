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

/// A holder's permission to send it changes. Every reply of a holder carries one.
struct ticket {
  std::uint64_t copy = 0;      ///< Names one load of the tenant. 0 means that there is no ticket.
  std::uint64_t sequence = 0;  ///< A value that record::sequence has had in the store.
  std::uint64_t time = 0;      ///< In milliseconds of the holder's monotonic clock.

  static auto fields(auto& self) { return std::tie(self.copy, self.sequence, self.time); }
};

enum class operation : std::uint8_t { read, change, erase, count_ };

struct request {
  operation what = operation::read;
  std::string key{};
  std::string body{};
  std::string idempotency_key{};
  std::uint64_t caller = 0;  ///< Random for each `tenants` object.
  std::uint64_t number = 0;  ///< Rises with each request of that caller.
  std::uint64_t slot = 0;    ///< No other open change of that caller for this key has it.
  /// The copy that may apply it; the sequence of its first ticket; its deadline at that copy.
  ticket permit{};

  static auto fields(auto& self) {
    return std::tie(self.what, self.key, self.body, self.idempotency_key, self.caller, self.number,
                    self.slot, self.permit);
  }
};

enum class outcome : std::uint8_t {
  // These end the request. The text is its answer, or the message of its error.
  answered,
  rejected,
  too_large,
  full,
  undecodable,
  forgotten,
  // These lead to another attempt.
  needs_ticket,
  elsewhere,  ///< The text is the holder's address.
  again,      ///< The text is the reason.
  // An earlier attempt is still waiting at the holder, and will get the reply.
  under_way,
  count_
};

struct reply {
  outcome what = outcome::again;
  std::string text{};
  ticket offer{};
  std::uint64_t caller = 0;
  std::uint64_t number = 0;

  static auto fields(auto& self) {
    return std::tie(self.what, self.text, self.offer, self.caller, self.number);
  }
};

/// The stored answer to a change.
struct receipt {
  std::uint64_t request = 0;   ///< Its number in a slot, or its hash under an idempotency key.
  std::uint64_t sequence = 0;  ///< Of the record that had it first.
  std::uint64_t clock = 0;     ///< record::clock at that time.
  std::uint64_t wall = 0;      ///< The holder's wall clock at that time.
  outcome what = outcome::answered;
  std::string text{};

  static auto fields(auto& self) {
    return std::tie(self.request, self.sequence, self.clock, self.wall, self.what, self.text);
  }
};
using receipts = std::map<std::string, receipt>;

struct record {
  std::uint64_t sequence = 0;  ///< Counts the saves.
  std::uint64_t horizon = 0;   ///< The greatest sequence of a receipt that `by_slot` has dropped.
  std::uint64_t clock = 0;     ///< The milliseconds that the tenant has spent in memory.
  receipts by_slot{};          ///< By caller and slot.
  receipts by_key{};           ///< By idempotency key.
  std::string state{};

  static auto fields(auto& self) {
    return std::tie(self.sequence, self.horizon, self.clock, self.by_slot, self.by_key, self.state);
  }
};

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
