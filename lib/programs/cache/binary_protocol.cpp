// memcached's binary protocol. A packet is a header of 24 bytes, then extras, a key and a value.
#include <algorithm>
#include <array>

#include "protocol.hpp"

namespace memcache {
namespace {

constexpr std::size_t packet_header_size = 24;
constexpr char response_magic = '\x81';

struct opcode_pair {
  std::uint8_t loud;
  std::uint8_t quiet;  ///< Equal to `loud` if there is no quiet form.
  verb name;
  std::uint8_t extras_size;
  bool echoes_key = false;
};

// clang-format off
constexpr auto opcodes = std::to_array<opcode_pair>({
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

const opcode_pair* find_opcode(std::uint8_t code) {
  const auto found = std::ranges::find_if(
      opcodes, [code](const opcode_pair& each) { return each.loud == code || each.quiet == code; });
  return found == opcodes.end() ? nullptr : &*found;
}

void parse_extras(std::string_view extras, command& into) {
  if (into.stores()) into.flags = take_big_endian<std::uint32_t>(extras);
  if (into.counts()) {
    into.delta = take_big_endian<std::uint64_t>(extras);
    into.initial = take_big_endian<std::uint64_t>(extras);
  }
  into.expiry = take_big_endian<std::uint32_t>(extras);
  into.creates = into.counts() && into.expiry != UINT32_MAX;
}

struct packet {
  std::uint16_t status = 0;
  std::uint64_t unique = 0;
  std::string_view extras{};
  std::string_view key{};
  std::string_view value{};
};

packet failure_packet(const answer& given) {
  switch (given.result) {
    case outcome::not_found:
      return {.status = 0x01, .value = "Not found"};
    case outcome::exists:
      return {.status = 0x02, .value = "Data exists for key."};
    case outcome::too_large:
      return {.status = 0x03, .value = "Too large."};
    case outcome::not_stored:
      return {.status = 0x05, .value = "Not stored."};
    case outcome::not_a_number:
      return {.status = 0x06, .value = "Non-numeric server-side value for incr or decr"};
    case outcome::unknown_command:
      return {.status = 0x81, .value = "Unknown command"};
    case outcome::no_memory:
      return {.status = 0x82, .value = "Out of memory"};
    case outcome::failed:
      return {.status = 0x86, .value = given.data};
    default:
      return {.status = 0x04, .value = "Invalid arguments"};
  }
}

void append_packet(std::string& output, const command& asked, const packet& sent) {
  const std::size_t body_size = sent.extras.size() + sent.key.size() + sent.value.size();
  output += response_magic;
  append_big_endian(output, asked.opcode);
  append_big_endian(output, static_cast<std::uint16_t>(sent.key.size()));
  append_big_endian(output, static_cast<std::uint8_t>(sent.extras.size()));
  output += '\0';  // The data type.
  append_big_endian(output, sent.status);
  append_big_endian(output, static_cast<std::uint32_t>(body_size));
  append_big_endian(output, asked.opaque);
  append_big_endian(output, sent.unique);
  output.append(sent.extras).append(sent.key).append(sent.value);
}

class binary_protocol final : public protocol {
 public:
  std::optional<command> parse(std::string_view& input) override {
    if (input.size() < packet_header_size) return std::nullopt;
    if (input[0] != binary_request_magic) return command{.name = verb::quit, .quiet = true};
    std::string_view rest = input.substr(1);
    command asked;
    asked.opcode = take_big_endian<std::uint8_t>(rest);
    const std::size_t key_size = take_big_endian<std::uint16_t>(rest);
    const std::size_t extras_size = take_big_endian<std::uint8_t>(rest);
    rest.remove_prefix(3);  // The data type and the vbucket.
    asked.data_size = take_big_endian<std::uint32_t>(rest);
    asked.opaque = take_big_endian<std::uint32_t>(rest);
    asked.unique = take_big_endian<std::uint64_t>(rest);

    const opcode_pair* kind = find_opcode(asked.opcode);
    if (kind == nullptr) {
      asked.refusal = outcome::unknown_command;
      input = rest;
      return asked;
    }
    asked.name = kind->name;
    const std::size_t parsed_size = extras_size + key_size;
    const bool has_right_extras =
        extras_size == kind->extras_size || (asked.name == verb::flush && extras_size == 0);
    const bool has_right_key = asked.name == verb::stats || asked.has_key() == (key_size != 0);
    const bool has_right_size =
        asked.stores() ? asked.data_size >= parsed_size : asked.data_size == parsed_size;
    if (!has_right_extras || !has_right_key || !has_right_size || key_size > key_max) {
      asked.name = verb::quit;  // As in memcached, since the lengths can't be trusted.
      asked.refusal = outcome::bad_format;
      return asked;
    }
    if (rest.size() < parsed_size) return std::nullopt;

    asked.quiet = asked.opcode != kind->loud;
    asked.key = rest.substr(extras_size, key_size);
    asked.data_size -= parsed_size;
    parse_extras(rest.substr(0, extras_size), asked);
    if (asked.name >= verb::set && asked.name <= verb::replace && asked.unique != 0) {
      asked.name = verb::cas;
    }
    input = rest.substr(parsed_size);
    return asked;
  }

  std::string_view data_end() const override { return {}; }

  void reply(const command& asked, const answer& given, std::string& output) const override {
    // A quiet command omits the reply that needs no attention: a miss, or else a success.
    const outcome omitted = asked.retrieves() ? outcome::not_found : outcome::done;
    if (asked.quiet && given.result == omitted) return;

    std::string number;
    packet sent{.unique = given.unique};
    if (given.result != outcome::done) {
      sent = failure_packet(given);
    } else if (asked.retrieves() || asked.name == verb::touch) {
      append_big_endian(number, given.flags);
      sent.extras = number;
      sent.value = given.data;
    } else if (std::uint64_t count = 0; asked.counts() && parse_number(given.data, count)) {
      append_big_endian(number, count);
      sent.value = number;
    } else if (asked.name == verb::version) {
      sent.value = given.data;
    } else {
      for (std::string_view figures = given.data; !figures.empty();) {
        std::string_view line = figures.substr(0, figures.find('\n'));
        figures.remove_prefix(std::min(line.size() + 1, figures.size()));
        const std::string_view name = take_word(line);
        append_packet(output, asked, {.key = name, .value = take_word(line)});
      }
    }
    if (asked.retrieves() && find_opcode(asked.opcode)->echoes_key) {
      sent.key = asked.key;
      if (given.result != outcome::done) sent.value = {};
    }
    append_packet(output, asked, sent);
  }
};

}  // namespace

std::unique_ptr<protocol> make_binary_protocol() {
  return std::make_unique<binary_protocol>();
}

}  // namespace memcache
