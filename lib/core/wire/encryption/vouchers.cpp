#include "wire/encryption/vouchers.hpp"

#include <google/protobuf/io/coded_stream.h>

#include <variant>
#include <vector>

#include "wire/lifering.pb.h"

namespace lifering::wire {
namespace {

/// The member list entries in a message body, or null if this kind of body has none.
const std::vector<swim::view_entry>* entries_of(const swim::body& body) {
  if (const auto* view = std::get_if<swim::view_entries>(&body)) return &view->entries;
  if (const auto* delta = std::get_if<swim::view_delta>(&body)) return &delta->entries;
  return nullptr;
}

/// Calls `visit(record, is_present)` for each member record in the packet, where `is_present` means
/// alive or suspected. Sender and receiver match vouchers to records by this order.
template <class Visit>
void for_each_record(const swim::packet& in, Visit visit) {
  for (const auto& each : in.updates) {
    if (each.kind == swim::update_kind::alive) visit(*each.record, true);
  }
  if (const auto* const entries = entries_of(in.body)) {
    for (const auto& entry : *entries)
      visit(*entry.record, entry.present());
  }
}

/// The most bytes that Protobuf needs for the tag (2) and the length (3) of the list of vouchers.
constexpr std::size_t list_header_size = 2 + 3;

}  // namespace

void write_vouchers(const swim::packet& from, const replay_guard& guard, std::size_t max_size,
                    pb::Packet& to) {
  std::size_t size = list_header_size;
  // The number of records visited since the last voucher that we wrote. The receiver matches
  // vouchers to records by position, so each skipped record needs a 0 before the next voucher.
  int records_since_voucher = 0;
  for_each_record(from, [&](const swim::record& record, bool is_present) {
    const auto number = is_present ? guard.last_verified(record.name(), record.epoch) : 0;
    ++records_since_voucher;
    if (number == 0) return;
    const std::size_t added_size = static_cast<std::size_t>(records_since_voucher - 1) +
                                   google::protobuf::io::CodedOutputStream::VarintSize64(number);
    if (size + added_size > max_size) return;
    size += added_size;
    while (--records_since_voucher > 0)
      to.add_vouchers(0);
    to.add_vouchers(number);
  });
}

void accept_vouchers(const swim::packet& from, std::span<const std::uint64_t> numbers,
                     replay_guard& guard) {
  if (numbers.empty()) return;
  std::size_t next = 0;
  for_each_record(from, [&](const swim::record& record, bool is_present) {
    const auto number = next < numbers.size() ? numbers[next++] : 0;
    if (is_present && number != 0) guard.vouch(record.name(), record.epoch, number);
  });
}

}  // namespace lifering::wire
