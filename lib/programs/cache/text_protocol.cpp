// memcached's text protocol. Its meta commands are in meta_commands.cpp.
#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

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

/// Removes the next word from `rest`, and returns it as a number. If it is not a number, the
/// command `parsed` is marked as rejected.
template <class Number>
Number take_argument(std::string_view& rest, command& parsed, outcome error = outcome::bad_format) {
  const std::string_view word = take_word(rest);
  Number value = 0;
  if (!parse_number(word, value))
    parsed.rejection = word.empty() ? outcome::unknown_command : error;
  return value;
}

/// Parses what follows the first word of any command other than a retrieval.
void parse_arguments(std::string_view rest, command& parsed) {
  if (parsed.has_key() || parsed.name == verb::stats) parsed.key = take_word(rest);
  const bool may_be_quiet =
      parsed.has_key() || parsed.name == verb::flush || parsed.name == verb::verbosity;
  if (may_be_quiet && rest.ends_with(" noreply")) {
    parsed.quiet = true;
    rest = rest.substr(0, rest.rfind(' '));
  }
  if (parsed.stores()) {
    parsed.flags = take_argument<std::uint32_t>(rest, parsed);
    parsed.expiry = take_argument<std::int64_t>(rest, parsed);
    // Read the value's size even if the line is malformed. We must then skip the value, or its
    // bytes would be executed as commands.
    std::string_view from_size = rest;
    if (std::uint32_t size = 0; parse_number(take_word(from_size), size))
      parsed.data_size = std::uint64_t{size} + 2;
    take_argument<std::uint32_t>(rest, parsed);
    if (parsed.name == verb::cas) parsed.cas_id = take_argument<std::uint64_t>(rest, parsed);
  } else if (parsed.is_arithmetic()) {
    parsed.delta = take_argument<std::uint64_t>(rest, parsed, outcome::bad_delta);
  } else if (parsed.name == verb::touch || (parsed.name == verb::flush && !rest.empty())) {
    parsed.expiry = take_argument<std::int64_t>(rest, parsed, outcome::bad_expiry);
  } else if (parsed.name == verb::verbosity) {
    take_argument<std::uint64_t>(rest, parsed);
  } else if (parsed.name == verb::version || (parsed.name == verb::erase && rest == " 0")) {
    // memcached ignores the arguments of `version`, and the obsolete hold time in "delete KEY 0".
    rest = {};
  }
  if (parsed.key.size() > max_key_size) parsed.rejection = outcome::bad_format;
  if (!take_word(rest).empty() || (parsed.has_key() && parsed.key.empty())) {
    parsed.rejection = outcome::unknown_command;
  }
}

/// Whether an unknown command is a request line or a header of HTTP, or the beginning of TLS. A web
/// page can make a browser send those to our port, with commands of its choice further down.
bool is_web_request(std::string_view first_word, std::string_view rest) {
  return rest.find(" HTTP/") != rest.npos || first_word.ends_with(':') ||
         first_word.starts_with('\x16');
}

/// The reply to a command of this kind that has succeeded.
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

/// The replies with which memcached reports failures. Any other failure is "ERROR".
constexpr auto failure_lines = std::to_array<std::pair<outcome, std::string_view>>({
    {outcome::not_found, "NOT_FOUND"},
    {outcome::exists, "EXISTS"},
    {outcome::not_stored, "NOT_STORED"},
    {outcome::not_a_number, "CLIENT_ERROR cannot increment or decrement non-numeric value"},
    {outcome::no_memory, "SERVER_ERROR out of memory storing object"},
    {outcome::failed, "SERVER_ERROR "},
    {outcome::too_large, "SERVER_ERROR object too large for cache"},
    {outcome::bad_format, "CLIENT_ERROR bad command line format"},
    {outcome::bad_expiry, "CLIENT_ERROR invalid exptime argument"},
    {outcome::bad_delta, "CLIENT_ERROR invalid numeric delta argument"},
    {outcome::bad_data, "CLIENT_ERROR bad data chunk"},
    {outcome::bad_flag, "CLIENT_ERROR invalid flag"},
    {outcome::repeated_flag, "CLIENT_ERROR duplicate flag"},
    {outcome::bad_argument, "CLIENT_ERROR bad token in command line format"},
    {outcome::bad_mode, "CLIENT_ERROR invalid mode for M token"},
    {outcome::bad_key, "CLIENT_ERROR error decoding key"},
    {outcome::opaque_too_long, "CLIENT_ERROR opaque token too long"},
    {outcome::line_too_long, "CLIENT_ERROR line too long"},
});

std::string_view failure_line(verb name, outcome result) {
  // Only cas reports NOT_FOUND or EXISTS. The other storage commands report both as NOT_STORED.
  const bool stores_without_cas = name >= verb::set && name <= verb::prepend;
  if (stores_without_cas && (result == outcome::not_found || result == outcome::exists))
    result = outcome::not_stored;
  const auto found =
      std::ranges::find(failure_lines, result, &std::pair<outcome, std::string_view>::first);
  return found == failure_lines.end() ? "ERROR" : found->second;
}

/// Appends the reply to a retrieval that has found its key.
void append_value(const command& request, const command_result& response, std::string& output) {
  std::array<char, max_key_size + 80> line;  // NOLINT(*-member-init): only what is put is read.
  char* next = line.data();
  const auto put = [&](std::string_view text) { next += text.copy(next, max_key_size); };
  const auto put_number = [&](std::uint64_t number) {
    put(" ");
    next = std::to_chars(next, next + 20, number).ptr;
  };
  put("VALUE ");
  put(request.key);
  put_number(response.flags);
  put_number(response.data.size());
  if (request.shows_cas_id) put_number(response.cas_id);
  put("\r\n");
  // Reserve the room up front. Otherwise appending the final CRLF could double the capacity of a
  // large string.
  output.reserve(output.size() + line.size() + response.data.size());
  output.append(std::string_view(line.data(), next)).append(response.data).append("\r\n");
}

/// A retrieval becomes one command for each key, and a `noop` that produces the final END. Keys are
/// parsed as they arrive, so a line with any number of keys needs no extra memory.
class text_protocol final : public protocol {
 public:
  std::optional<command> parse(std::string_view& input) override {
    if (retrieval_) return next_key(input);
    const std::size_t line_end = input.find('\n');
    const bool is_whole_line = line_end != input.npos;
    if (!is_whole_line && input.size() < max_command_size) return std::nullopt;
    std::string_view rest = input.substr(0, line_end);
    while (rest.ends_with('\r') || rest.ends_with(' '))
      rest.remove_suffix(1);
    const std::string_view word = take_word(rest);
    const auto known =
        std::ranges::find(verbs_by_word, word, &std::pair<std::string_view, verb>::first);

    command request;
    if (known == verbs_by_word.end()) {
      if (auto meta = parse_meta_command(word, rest); meta && is_whole_line) {
        input.remove_prefix(line_end + 1);
        return meta;
      }
      if (is_web_request(word, rest)) return command{.name = verb::quit};
      request.rejection = outcome::unknown_command;
    } else if (request.name = known->second; !request.retrieves()) {
      parse_arguments(rest, request);
    } else {
      request.shows_cas_id = word.ends_with('s');
      if (request.name == verb::gat) {
        request.expiry = take_argument<std::int64_t>(rest, request, outcome::bad_expiry);
      }
      if (rest.empty()) request.rejection = outcome::unknown_command;
      if (request.rejection == outcome::done) {
        input.remove_prefix(static_cast<std::size_t>(rest.data() - input.data()));
        retrieval_ = request;
        return next_key(input);
      }
    }
    if (!is_whole_line) return command{.name = verb::quit, .rejection = outcome::line_too_long};
    input.remove_prefix(line_end + 1);
    if (request.rejection == outcome::done) return request;
    return command{
        .data_size = request.data_size, .rejection = request.rejection, .quiet = request.quiet};
  }

  std::string_view data_end() const override { return "\r\n"; }

  void reply(const command& request, const command_result& response,
             std::string& output) const override {
    if (request.meta && append_meta_reply(request, response, output)) return;
    // A classic command with "noreply" gets no reply, not even an error. A quiet meta command does
    // get its errors, which have the same text as those of classic commands.
    if (request.quiet && !request.meta) return;
    if (request.retrieves() && response.result == outcome::not_found) return;
    if (response.result != outcome::done) {
      output.append(failure_line(request.name, response.result)).append(response.data);
    } else if (request.retrieves()) {
      return append_value(request, response, output);
    } else if (request.is_arithmetic()) {
      output.append(response.data);
    } else if (request.name == verb::version) {
      output.append("VERSION ").append(response.data);
    } else if (request.name == verb::quit) {
      return;
    } else {
      for (std::string_view stats = response.data; !stats.empty();)
        output.append("STAT ").append(take_line(stats)).append("\r\n");
      output.append(success_line(request.name));
    }
    output.append("\r\n");
  }

 private:
  std::optional<command> next_key(std::string_view& input) {
    if (retrieval_->rejection != outcome::done) {  // The rest of the line is ignored.
      input.remove_prefix(std::min(input.find('\n'), input.size()));
    }
    while (input.starts_with(' ') || input.starts_with('\r'))
      input.remove_prefix(1);
    if (input.starts_with('\n')) {
      input.remove_prefix(1);
      return command{.name = verb::noop, .rejection = std::exchange(retrieval_, {})->rejection};
    }
    const auto key_end =
        std::ranges::find_if(input, [](char c) { return c == ' ' || c == '\r' || c == '\n'; });
    const std::string_view key(input.begin(), key_end);
    if (key.size() > max_key_size) {
      retrieval_->rejection = outcome::bad_format;
      return next_key(input);
    }
    if (key_end == input.end()) return std::nullopt;
    std::optional<command> request = *retrieval_;
    request->key = key;
    input.remove_prefix(key.size());
    return request;
  }

  std::optional<command> retrieval_;  ///< The retrieval whose keys are being read.
};

}  // namespace

std::unique_ptr<protocol> make_text_protocol() {
  return std::make_unique<text_protocol>();
}

}  // namespace memcache
