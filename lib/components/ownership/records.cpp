#include "ownership/records.hpp"

#include <algorithm>
#include <charconv>
#include <lifering/ring/hash.hpp>
#include <utility>
#include <vector>

#include "internal/segments.hpp"
#include "ring/hashing/mix64.hpp"

namespace lifering::ownership_detail {
namespace {

constexpr std::uint64_t record_format = 1;  ///< The version number of the records' text format.
constexpr std::string_view hex_digits = "0123456789abcdef";
constexpr char hash_prefix = '#';  ///< Distinguishes the hash of a set of shards from a bitmap.

/// The limit of group_record::term. A fencing token adds 20 low bits, and must fit into 63 bits.
constexpr std::uint64_t max_term = (std::uint64_t{1} << 43) - 1;

std::string hex(std::uint64_t value, std::size_t digits = 16) {
  std::string text(digits, '0');
  for (; digits > 0; value >>= 4)
    text[--digits] = hex_digits[value & 15];
  return text;
}

/// Percent-encodes every byte except letters, digits, '-', '.' and '_'.
std::string escape(std::string_view bytes) {
  std::string text;
  for (const char c : bytes) {
    const bool is_plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                          (c >= '0' && c <= '9') || c == '-' || c == '.' || c == '_';
    text += is_plain ? std::string(1, c) : '%' + hex(static_cast<unsigned char>(c), 2);
  }
  return text;
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  while (!text.empty()) {
    parts.push_back(text.substr(0, text.find(separator)));
    text.remove_prefix(std::min(text.size(), parts.back().size() + 1));
  }
  return parts;
}

void append_item(std::string& list, const std::string& item) {
  list.append(list.empty() ? "" : ",").append(item);
}

/// Writes the fields of a record. A field that is 0 or empty is left out.
class field_writer {
 public:
  field_writer& text(std::string_view name, std::string_view value) {
    if (!value.empty())
      line_.append(line_.empty() ? "" : " ").append(name).append("=").append(value);
    return *this;
  }
  field_writer& number(std::string_view name, std::integral auto value) {
    return text(name, value == 0 ? "" : std::to_string(value));
  }
  field_writer& offer_fields(const offer& offered) {
    std::string pins, segments;
    for (const auto& [key, generation] : offered.claims.pins)
      append_item(pins, escape(key) + ':' + std::to_string(generation));
    for (const shard_id segment : offered.claims.segments)
      append_item(segments, std::to_string(segment));
    return number("weight", offered.weight.thousandths())
        .text("pins", pins)
        .text("segments", segments)
        .number("dedicated", offered.claims.dedicated)
        .number("claims_only", offered.claims.claims_only)
        .number("cut_off", offered.is_partitioned)
        .number("probation", offered.is_on_probation);
  }
  std::string finish() { return std::move(line_); }

 private:
  std::string line_;
};

/// Reads the fields of a record, and remembers whether anything was malformed.
class field_reader {
 public:
  explicit field_reader(std::string_view line) : fields_(split(line, ' ')) {}

  std::string_view text(std::string_view name) const {
    for (const std::string_view field : fields_) {
      if (field.starts_with(name) && field.substr(name.size()).starts_with('='))
        return field.substr(name.size() + 1);
    }
    return {};
  }

  /// Splits the field `name` into items at commas, and each item into `width` parts at colons.
  std::vector<std::vector<std::string_view>> items(std::string_view name, std::size_t width) {
    std::vector<std::vector<std::string_view>> all;
    for (const std::string_view item : split(text(name), ',')) {
      if (auto parts = split(item, ':'); require(parts.size() == width)) all.push_back(parts);
    }
    return all;
  }

  std::uint64_t number(std::string_view name, std::uint64_t max = UINT64_MAX) {
    return to_number(text(name), max);
  }
  std::uint64_t id(std::string_view name) { return to_number(text(name), UINT64_MAX, 16); }
  bool flag(std::string_view name) { return number(name, 1) == 1; }

  std::uint64_t to_number(std::string_view digits, std::uint64_t max, int base = 10) {
    std::uint64_t value = 0;
    if (digits.empty()) return 0;
    const char* const end = digits.data() + digits.size();
    const auto read = std::from_chars(digits.data(), end, value, base);
    return require(read.ec == std::errc{} && read.ptr == end && value <= max) ? value : 0;
  }

  milliseconds to_time(std::string_view digits) {
    constexpr std::uint64_t century = std::uint64_t{100} * 365 * 24 * 3600 * 1000;
    return milliseconds(static_cast<std::int64_t>(to_number(digits, century)));
  }

  /// Undoes escape(), for the name of a member or for a pinned key.
  std::string to_name(std::string_view escaped) {
    std::string bytes;
    for (std::size_t i = 0; i < escaped.size(); ++i) {
      if (escaped[i] != '%') {
        bytes += escaped[i];
      } else if (require(i + 2 < escaped.size())) {
        bytes += static_cast<char>(to_number(escaped.substr(i + 1, 2), 255, 16));
        i += 2;
      }
    }
    require(!bytes.empty() && bytes.size() <= 255);
    return bytes;
  }

  unsigned shard_bits() {
    const auto bits = static_cast<unsigned>(number("shard_bits", max_shard_bits));
    require(bits > 0);
    return bits;
  }

  bool require(bool condition) {
    is_well_formed_ = is_well_formed_ && condition;
    return condition;
  }

  template <class Record>
  std::optional<Record> finish(Record record) {
    require(number("format") == record_format);
    return is_well_formed_ ? std::optional(std::move(record)) : std::nullopt;
  }

 private:
  std::vector<std::string_view> fields_;
  bool is_well_formed_ = true;
};

/// Encodes a bitmap with run lengths. Each hexadecimal digit stands for four shards, with the first
/// in its lowest bit. Capital letters before a digit are the number of omitted zero digits, in base
/// 26.
std::string bitmap_text(const shard_set& shards) {
  std::string text;
  shard_id digits = 0;  // The number of hexadecimal digits so far, including the omitted zeros.
  shards.for_each([&](shard_id id) {
    if (id / 4 >= digits) {
      std::string run;
      for (shard_id zeros = id / 4 - digits; zeros > 0; zeros /= 26)
        run.insert(run.begin(), static_cast<char>('A' + zeros % 26));
      text += run + '0';
      digits = id / 4 + 1;
    }
    text.back() = hex_digits[hex_digits.find(text.back()) | 1U << (id % 4)];
  });
  return text;
}

shard_set read_bitmap(field_reader& fields, std::string_view text, unsigned bits) {
  shard_set shards(bits);
  shard_id first = 0;
  shard_id zeros = 0;
  for (const char digit : text) {
    if (digit >= 'A' && digit <= 'Z') {
      zeros = zeros * 26 + static_cast<shard_id>(digit - 'A');
      if (!fields.require(zeros >> bits == 0)) return shards;
      continue;
    }
    first += 4 * std::exchange(zeros, 0);
    const std::size_t value = hex_digits.find(digit);
    if (!fields.require(value < 16 && first >> bits == 0)) return shards;
    for (shard_id bit = 0; bit < 4; ++bit) {
      if ((value >> bit & 1) != 0 && fields.require((first + bit) >> bits == 0))
        shards.insert(first + bit);
    }
    first += 4;
  }
  fields.require(zeros == 0);
  return shards;
}

offer read_offer(field_reader& fields, unsigned bits) {
  offer offered;
  const auto share = weight::from_thousandths(fields.number("weight"));
  if (fields.require(share.has_value())) offered.weight = *share;
  for (const auto& pin : fields.items("pins", 2))
    offered.claims.pins[fields.to_name(pin[0])] = fields.to_number(pin[1], max_pin_generation);
  auto& segments = offered.claims.segments;
  for (const auto& item : fields.items("segments", 1)) {
    const auto segment = static_cast<shard_id>(fields.to_number(item[0], (1U << bits) - 1));
    fields.require(segments.empty() || segments.back() < segment);
    segments.push_back(segment);
  }
  fields.require(segments.size() <= max_claimed_segments);
  offered.claims.dedicated = fields.flag("dedicated");
  offered.claims.claims_only = fields.flag("claims_only");
  offered.is_partitioned = fields.flag("cut_off");
  offered.is_on_probation = fields.flag("probation");
  return offered;
}

}  // namespace

std::uint64_t hash_of(const shard_set& shards) {
  constexpr std::uint64_t domain = 9;
  ring_detail::hash64 hash(domain);
  for (const std::uint64_t word : shards.words())
    hash.add(word);
  return hash.value();
}

std::string encode(const offer& offered) {
  return field_writer().offer_fields(offered).finish();
}

std::string encode(const session_record& record) {
  return field_writer()
      .number("format", record_format)
      .text("member", escape(record.member))
      .text("process", hex(record.process))
      .number("lease_ms", record.lease.count())
      .number("beat", record.write_count)
      .number("age_ms", record.age.count())
      .number("shard_bits", record.shard_bits)
      .number("reach", record.reached_count)
      .offer_fields(record.offered)
      .text("claims", record.requested_hash ? hash_prefix + hex(*record.requested_hash)
                                            : bitmap_text(record.requested))
      .finish();
}

std::optional<session_record> decode_session(std::string_view text) {
  field_reader fields(text);
  session_record record;
  record.member = fields.to_name(fields.text("member"));
  record.process = fields.id("process");
  record.lease = fields.to_time(fields.text("lease_ms"));
  fields.require(record.lease > milliseconds(0) && record.lease <= max_lease);
  record.write_count = fields.number("beat");
  record.age = fields.to_time(fields.text("age_ms"));
  record.shard_bits = fields.shard_bits();
  record.reached_count = fields.number("reach");
  record.offered = read_offer(fields, record.shard_bits);
  if (const std::string_view claims = fields.text("claims"); claims.starts_with(hash_prefix)) {
    fields.require(claims.size() > 1);
    record.requested_hash = fields.to_number(claims.substr(1), UINT64_MAX, 16);
    record.requested = shard_set::all(record.shard_bits);
  } else {
    record.requested = read_bitmap(fields, claims, record.shard_bits);
  }
  return fields.finish(std::move(record));
}

std::string encode(const group_record& record) {
  std::string crashes;
  for (const auto& [name, history] : record.crashes) {
    append_item(crashes, escape(name) + ':' + std::to_string(history.count) + ':' +
                             std::to_string(history.longest_uptime.count()) + ':' +
                             std::to_string(history.last_at) + ':' + escape(history.last_session));
  }
  return field_writer()
      .number("format", record_format)
      .text("store", hex(record.store_id))
      .number("shard_bits", record.shard_bits)
      .number("epoch", record.term)
      .text("digest", hex(record.digest))
      .text("crashes", crashes)
      .finish();
}

std::optional<group_record> decode_group_record(std::string_view text) {
  field_reader fields(text);
  group_record record;
  record.store_id = fields.id("store");
  fields.require(record.store_id != 0);
  record.shard_bits = fields.shard_bits();
  record.term = fields.number("epoch", max_term);
  record.digest = fields.id("digest");
  for (const auto& item : fields.items("crashes", 5)) {
    record.crashes[fields.to_name(item[0])] = {
        fields.to_number(item[1], UINT32_MAX), fields.to_time(item[2]),
        fields.to_number(item[3], INT64_MAX), fields.to_name(item[4])};
  }
  return fields.finish(std::move(record));
}

// The field names are short, because all of a member's service entries must fit into 512 bytes.
std::string encode(const announcement& record) {
  return field_writer()
      .text("p", hex(record.process))
      .number("t", record.since)
      .text("s", record.store_id == 0 ? "" : hex(record.store_id))
      .number("e", record.is_established)
      .number("l", record.has_no_lease)
      .number("h", record.holds_shards)
      .finish();
}

std::optional<announcement> decode_announcement(std::string_view text) {
  field_reader fields(text);
  const announcement record{fields.id("p"),   fields.number("t"), fields.id("s"),
                            fields.flag("e"), fields.flag("l"),   fields.flag("h")};
  return record.process != 0 ? std::optional(record) : std::nullopt;
}

// The result is a readable form of the two names, plus a checksum of them. The readable form is
// shortened and has some characters replaced, so the checksum keeps different names apart.
std::string store_group(std::string_view cluster, std::string_view name) {
  constexpr std::size_t max_readable = 48;
  const std::string both = escape(cluster) + ' ' + escape(name);
  std::string readable;
  for (const char c : both) {
    const bool is_allowed = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
    if (is_allowed || !readable.empty()) readable += is_allowed ? c : '-';
  }
  return (readable.empty() ? "" : readable.substr(0, max_readable) + '-') + hex(crc32(both), 8);
}

std::string session_name(wall_time now, std::uint64_t random) {
  return session_name_prefix + hex(now, 11) + '-' + hex(random);
}

}  // namespace lifering::ownership_detail
