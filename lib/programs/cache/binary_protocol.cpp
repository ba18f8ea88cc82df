// memcached's binary protocol. A packet is a header of 24 bytes, then extras, a key and a value.
#include <algorithm>
#include <array>

#include "protocol.hpp"

namespace memcache {
namespace {

constexpr std::size_t packet_header_size = 24;
constexpr char response_magic = '\x81';

/// One command of the binary protocol, with its normal and its quiet opcode.
struct opcode_entry {
  std::uint8_t normal;
  std::uint8_t quiet;  ///< Equal to `normal` if the command has no quiet form.
  verb name;
  std::uint8_t extras_size;
  bool echoes_key = false;
};

// clang-format off
constexpr auto opcodes = std::to_array<opcode_entry>({
    {0x00, 0x09, verb::get, 0},     {0x0c, 0x0d, verb::get, 0, true},
    {0x1d, 0x1e, verb::gat, 4},     {0x23, 0x24, verb::gat, 4, true},
    {0x01, 0x11, verb::set, 8},     {0x02, 0x12, verb::add, 8},
    {0x03, 0x13, verb::replace, 8}, {0x04, 0x14, verb::erase, 0},
    {0x05, 0x15, verb::incr, 20},   {0x06, 0x16, verb::decr, 20},
    {0x0e, 0x19, verb::append, 0},  {0x0f, 0x1a, verb::prepend, 0},
    {0x1c, 0x1c, verb::touch, 4},   {0x08, 0x18, verb::flush, 4},
    {0x10, 0x10, verb::stats, 0},   {0x0b, 0x0b, verb::version, 0},
    {0x0a, 0x0a, verb::noop, 0},    {0x1b, 0x1b, verb::verbosity, 4},
    {0x07, 0x17, verb::quit, 0}});
// clang-format on

const opcode_entry* find_opcode(std::uint8_t code) {
  const auto found = std::ranges::find_if(opcodes, [code](const opcode_entry& each) {
    return each.normal == code || each.quiet == code;
  });
  return found == opcodes.end() ? nullptr : &*found;
}

/// Parses a request's "extras": the fields of fixed size between the header and the key.
void parse_extras(std::string_view extras, command& parsed) {
  if (parsed.stores()) parsed.flags = take_big_endian<std::uint32_t>(extras);
  if (parsed.is_arithmetic()) {
    parsed.delta = take_big_endian<std::uint64_t>(extras);
    parsed.initial = take_big_endian<std::uint64_t>(extras);
  }
  parsed.expiry = take_big_endian<std::uint32_t>(extras);
  parsed.creates = parsed.is_arithmetic() && parsed.expiry != UINT32_MAX;
}

struct reply_fields {
  std::uint16_t status = 0;
  std::uint64_t cas_id = 0;
  std::string_view extras{};
  std::string_view key{};
  std::string_view value{};
};

/// The status code and the text with which memcached reports a failure.
reply_fields failure_fields(const command_result& response) {
  const std::initializer_list<std::pair<outcome, reply_fields>> failures{
      {outcome::not_found, {.status = 0x01, .value = "Not found"}},
      {outcome::exists, {.status = 0x02, .value = "Data exists for key."}},
      {outcome::too_large, {.status = 0x03, .value = "Too large."}},
      {outcome::not_stored, {.status = 0x05, .value = "Not stored."}},
      {outcome::not_a_number,
       {.status = 0x06, .value = "Non-numeric server-side value for incr or decr"}},
      {outcome::unknown_command, {.status = 0x81, .value = "Unknown command"}},
      {outcome::no_memory, {.status = 0x82, .value = "Out of memory"}},
      {outcome::failed, {.status = 0x86, .value = response.data}}};
  for (const auto& [result, fields] : failures) {
    if (result == response.result) return fields;
  }
  return {.status = 0x04, .value = "Invalid arguments"};
}

void append_packet(std::string& output, const command& request, const reply_fields& fields) {
  const std::size_t body_size = fields.extras.size() + fields.key.size() + fields.value.size();
  output += response_magic;
  append_big_endian(output, request.opcode);
  append_big_endian(output, static_cast<std::uint16_t>(fields.key.size()));
  append_big_endian(output, static_cast<std::uint8_t>(fields.extras.size()));
  output += '\0';  // The field "data type", which is always 0.
  append_big_endian(output, fields.status);
  append_big_endian(output, static_cast<std::uint32_t>(body_size));
  append_big_endian(output, request.opaque);
  append_big_endian(output, fields.cas_id);
  output.append(fields.extras).append(fields.key).append(fields.value);
}

class binary_protocol final : public protocol {
 public:
  std::optional<command> parse(std::string_view& input) override {
    if (input.size() < packet_header_size) return std::nullopt;
    if (input[0] != binary_request_magic) return command{.name = verb::quit, .quiet = true};
    std::string_view rest = input.substr(1);
    command request;
    request.opcode = take_big_endian<std::uint8_t>(rest);
    const std::size_t key_size = take_big_endian<std::uint16_t>(rest);
    const std::size_t extras_size = take_big_endian<std::uint8_t>(rest);
    rest.remove_prefix(3);  // Skips the fields "data type" and "vbucket".
    request.data_size = take_big_endian<std::uint32_t>(rest);
    request.opaque = take_big_endian<std::uint32_t>(rest);
    request.cas_id = take_big_endian<std::uint64_t>(rest);

    const opcode_entry* entry = find_opcode(request.opcode);
    if (entry == nullptr) {
      request.rejection = outcome::unknown_command;
      input = rest;
      return request;
    }
    request.name = entry->name;
    const std::size_t parsed_size = extras_size + key_size;
    const bool has_right_extras =
        extras_size == entry->extras_size || (request.name == verb::flush && extras_size == 0);
    const bool has_right_key = request.name == verb::stats || request.has_key() == (key_size != 0);
    const bool has_right_size =
        request.stores() ? request.data_size >= parsed_size : request.data_size == parsed_size;
    if (!has_right_extras || !has_right_key || !has_right_size || key_size > max_key_size) {
      // The lengths in the header can't be trusted, so we close the connection, as memcached does.
      request.name = verb::quit;
      request.rejection = outcome::bad_format;
      return request;
    }
    if (rest.size() < parsed_size) return std::nullopt;

    request.quiet = request.opcode != entry->normal;
    request.key = rest.substr(extras_size, key_size);
    request.data_size -= parsed_size;
    parse_extras(rest.substr(0, extras_size), request);
    if (request.name >= verb::set && request.name <= verb::replace && request.cas_id != 0) {
      request.name = verb::cas;
    }
    input = rest.substr(parsed_size);
    return request;
  }

  std::string_view data_end() const override { return {}; }

  void reply(const command& request, const command_result& response,
             std::string& output) const override {
    // A quiet retrieval gets no reply for a miss. Any other quiet command gets none for a success.
    const outcome omitted = request.retrieves() ? outcome::not_found : outcome::done;
    if (request.quiet && response.result == omitted) return;

    std::string number;
    reply_fields fields{.cas_id = response.cas_id};
    if (response.result != outcome::done) {
      fields = failure_fields(response);
    } else if (request.retrieves() || request.name == verb::touch) {
      append_big_endian(number, response.flags);
      fields.extras = number;
      fields.value = response.data;
    } else if (std::uint64_t count = 0;
               request.is_arithmetic() && parse_number(response.data, count)) {
      append_big_endian(number, count);
      fields.value = number;
    } else if (request.name == verb::version) {
      fields.value = response.data;
    } else {
      for (std::string_view stats = response.data; !stats.empty();) {
        std::string_view line = take_line(stats);
        const std::string_view name = take_word(line);
        append_packet(output, request, {.key = name, .value = take_word(line)});
      }
    }
    if (request.retrieves() && find_opcode(request.opcode)->echoes_key) {
      fields.key = request.key;
      if (response.result != outcome::done) fields.value = {};
    }
    append_packet(output, request, fields);
  }
};

}  // namespace

std::unique_ptr<protocol> make_binary_protocol() {
  return std::make_unique<binary_protocol>();
}

}  // namespace memcache
