// memcached's text protocol. Its meta commands are in meta_commands.cpp.
#include <algorithm>
#include <array>
#include <utility>

#include "meta_commands.hpp"
#include "protocol.hpp"

namespace memcache {
namespace {

// clang-format off
constexpr auto verbs_by_word = std::to_array<std::pair<std::string_view, verb>>({
    {"get", verb::get}, {"gets", verb::get}, {"gat", verb::gat}, {"gats", verb::gat},
    {"set", verb::set}, {"add", verb::add}, {"replace", verb::replace}, {"append", verb::append},
    {"prepend", verb::prepend}, {"cas", verb::cas}, {"incr", verb::incr}, {"decr", verb::decr},
    {"touch", verb::touch}, {"delete", verb::erase}, {"flush_all", verb::flush},
    {"stats", verb::stats}, {"version", verb::version}, {"verbosity", verb::verbosity},
    {"quit", verb::quit}});
// clang-format on

template <class Number>
Number take_argument(std::string_view& rest, command& into, outcome error = outcome::bad_format) {
  const std::string_view word = take_word(rest);
  Number value = 0;
  if (!parse_number(word, value)) into.refusal = word.empty() ? outcome::unknown_command : error;
  return value;
}

/// What follows the first word of a command other than a retrieval.
void parse_arguments(std::string_view rest, command& into) {
  if (into.has_key() || into.name == verb::stats) into.key = take_word(rest);
  const bool may_be_quiet =
      into.has_key() || into.name == verb::flush || into.name == verb::verbosity;
  if (may_be_quiet && rest.ends_with(" noreply")) {
    into.quiet = true;
    rest = rest.substr(0, rest.rfind(' '));
  }
  if (into.stores()) {
    into.flags = take_argument<std::uint32_t>(rest, into);
    into.expiry = take_argument<std::int32_t>(rest, into);
    std::string_view at_size = rest;
    const std::uint32_t size = take_argument<std::uint32_t>(rest, into);
    // Whatever else is wrong with the line, a value that it announces must not be read as commands.
    if (std::uint32_t same = 0; parse_number(take_word(at_size), same))
      into.data_size = std::uint64_t{size} + 2;
    if (into.name == verb::cas) into.unique = take_argument<std::uint64_t>(rest, into);
  } else if (into.counts()) {
    into.delta = take_argument<std::uint64_t>(rest, into, outcome::bad_delta);
  } else if (into.name == verb::touch || (into.name == verb::flush && !rest.empty())) {
    into.expiry = take_argument<std::int32_t>(rest, into, outcome::bad_expiry);
  } else if (into.name == verb::verbosity) {
    take_argument<std::uint64_t>(rest, into);
  } else if (into.name == verb::version) {
    rest = {};  // memcached ignores arguments since 1.6, and memccapable checks that.
  } else if (into.name == verb::erase && rest == " 0") {
    rest = {};  // Old clients send a hold time.
  }
  if (into.key.size() > key_max) into.refusal = outcome::bad_format;
  if (!take_word(rest).empty() || (into.has_key() && into.key.empty())) {
    into.refusal = outcome::unknown_command;
  }
}

/// Whether an unknown command is a request line or a header of HTTP, or the beginning of TLS. A web
/// page can make a browser send those to our port, with commands of its choice further down.
bool is_web_request(std::string_view first_word, std::string_view rest) {
  return rest.find(" HTTP/") != rest.npos || first_word.ends_with(':') ||
         first_word.starts_with('\x16');
}

std::string_view success_line(verb name) {
  switch (name) {
    case verb::touch:
      return "TOUCHED";
    case verb::erase:
      return "DELETED";
    case verb::flush:
    case verb::verbosity:
      return "OK";
    case verb::noop:
    case verb::stats:
      return "END";
    default:
      return "STORED";
  }
}

std::string_view failure_line(verb name, outcome result) {
  const bool is_unconditional = name >= verb::set && name <= verb::prepend;
  switch (result) {
    case outcome::not_found:
      return is_unconditional ? "NOT_STORED" : "NOT_FOUND";
    case outcome::exists:
      return is_unconditional ? "NOT_STORED" : "EXISTS";
    case outcome::not_stored:
      return "NOT_STORED";
    case outcome::not_a_number:
      return "CLIENT_ERROR cannot increment or decrement non-numeric value";
    case outcome::no_memory:
      return "SERVER_ERROR out of memory storing object";
    case outcome::failed:
      return "SERVER_ERROR ";
    case outcome::too_large:
      return "SERVER_ERROR object too large for cache";
    case outcome::bad_format:
      return "CLIENT_ERROR bad command line format";
    case outcome::bad_expiry:
      return "CLIENT_ERROR invalid exptime argument";
    case outcome::bad_delta:
      return "CLIENT_ERROR invalid numeric delta argument";
    case outcome::bad_data:
      return "CLIENT_ERROR bad data chunk";
    case outcome::bad_flag:
      return "CLIENT_ERROR invalid flag";
    case outcome::repeated_flag:
      return "CLIENT_ERROR duplicate flag";
    case outcome::bad_token:
      return "CLIENT_ERROR bad token in command line format";
    case outcome::bad_mode:
      return "CLIENT_ERROR invalid mode for M token";
    case outcome::bad_key:
      return "CLIENT_ERROR error decoding key";
    case outcome::opaque_too_long:
      return "CLIENT_ERROR opaque token too long";
    case outcome::line_too_long:
      return "CLIENT_ERROR line too long";
    default:
      return "ERROR";
  }
}

/// A retrieval becomes one command for each key, and a `noop` for its END. Keys are taken as they
/// arrive, so a line with any number of them needs no memory.
class text_protocol final : public protocol {
 public:
  std::optional<command> parse(std::string_view& input) override {
    if (retrieval_) return next_key(input);
    const std::size_t line_end = input.find('\n');
    const bool is_whole = line_end != input.npos;
    if (!is_whole && input.size() < command_size_max) return std::nullopt;
    std::string_view rest = input.substr(0, line_end);
    while (rest.ends_with('\r') || rest.ends_with(' '))
      rest.remove_suffix(1);
    const std::string_view word = take_word(rest);
    const auto known =
        std::ranges::find(verbs_by_word, word, &std::pair<std::string_view, verb>::first);

    command asked;
    if (auto meta = parse_meta_command(word, rest); meta && is_whole) {
      input.remove_prefix(line_end + 1);
      return meta;
    }
    if (known == verbs_by_word.end()) {
      if (is_web_request(word, rest)) return command{.name = verb::quit};
      asked.refusal = outcome::unknown_command;
    } else if (asked.name = known->second; !asked.retrieves()) {
      parse_arguments(rest, asked);
    } else {
      asked.shows_unique = word.ends_with('s');
      if (asked.name == verb::gat) {
        asked.expiry = take_argument<std::int32_t>(rest, asked, outcome::bad_expiry);
      }
      if (rest.empty()) asked.refusal = outcome::unknown_command;
      if (asked.refusal == outcome::done) {
        input.remove_prefix(static_cast<std::size_t>(rest.data() - input.data()));
        retrieval_ = asked;
        return next_key(input);
      }
    }
    if (!is_whole) return command{.name = verb::quit, .refusal = outcome::line_too_long};
    input.remove_prefix(line_end + 1);
    if (asked.refusal == outcome::done) return asked;
    return command{.data_size = asked.data_size, .refusal = asked.refusal, .quiet = asked.quiet};
  }

  std::string_view data_end() const override { return "\r\n"; }

  void reply(const command& asked, const answer& given, std::string& output) const override {
    if (asked.meta && append_meta_reply(asked, given, output)) return;
    // Errors of a meta command are worded as the others are, but are never left out.
    if (asked.quiet && !asked.meta) return;
    if (asked.retrieves() && given.result == outcome::not_found) return;
    if (given.result != outcome::done) {
      output.append(failure_line(asked.name, given.result)).append(given.data);
    } else if (asked.retrieves()) {
      output.append("VALUE ").append(asked.key).append(" ").append(std::to_string(given.flags));
      output.append(" ").append(std::to_string(given.data.size()));
      if (asked.shows_unique) output.append(" ").append(std::to_string(given.unique));
      output.reserve(output.size() + given.data.size() + 16);  // Or the end would double it.
      output.append("\r\n").append(given.data);
    } else if (asked.counts()) {
      output.append(given.data);
    } else if (asked.name == verb::version) {
      output.append("VERSION ").append(given.data);
    } else if (asked.name == verb::quit) {
      return;
    } else {
      for (std::string_view figures = given.data; !figures.empty();) {
        const std::string_view line = figures.substr(0, figures.find('\n'));
        output.append("STAT ").append(line).append("\r\n");
        figures.remove_prefix(std::min(line.size() + 1, figures.size()));
      }
      output.append(success_line(asked.name));
    }
    output.append("\r\n");
  }

 private:
  std::optional<command> next_key(std::string_view& input) {
    if (retrieval_->refusal != outcome::done) {  // The rest of the line is ignored.
      input.remove_prefix(std::min(input.find('\n'), input.size()));
    }
    input.remove_prefix(std::min(input.find_first_not_of(" \r"), input.size()));
    if (input.starts_with('\n')) {
      input.remove_prefix(1);
      return command{.name = verb::noop, .refusal = std::exchange(retrieval_, {})->refusal};
    }
    const auto key_end =
        std::ranges::find_if(input, [](char c) { return c == ' ' || c == '\r' || c == '\n'; });
    const std::string_view key(input.begin(), key_end);
    if (key.size() > key_max) {
      retrieval_->refusal = outcome::bad_format;
      return next_key(input);
    }
    if (key_end == input.end()) return std::nullopt;
    command asked = *retrieval_;
    asked.key = key;
    input.remove_prefix(key.size());
    return asked;
  }

  std::optional<command> retrieval_;  ///< The retrieval whose keys are being read.
};

}  // namespace

std::unique_ptr<protocol> make_text_protocol() {
  return std::make_unique<text_protocol>();
}

}  // namespace memcache
