// Any bytes from a client of the HTTP router. What the router emits must parse as exactly the
// requests that it has accepted, however the input is split, and whether or not a peer is between.
// The hop to that peer is encrypted, and damage to it must only cut the requests short.
//
// The check has its own parser, which knows only one spelling of everything. If that accepts the
// output, no server has a reason to read it differently.
#include <algorithm>
#include <charconv>
#include <utility>
#include <vector>

#include "fuzz/fuzz_target.hpp"
#include "http/wire/hop_channel.hpp"
#include "http/wire/request.hpp"

namespace lifering::fuzz {
namespace {

using namespace http_detail;

/// The header parser never yields this secret, so no input can pose as a member.
constexpr std::string_view unguessable = "\n";
constexpr std::string_view owners_secret = "secret";

struct routed {
  std::vector<http_request> accepted;
  std::string to_server;
  std::string to_peer;
  std::string aborted;  ///< What the server has received of a request that was never completed.
};

/// Feeds the input in pieces, as a connection would.
routed route(std::string_view input, std::size_t piece, std::size_t max_buffered,
             std::string_view recipient) {
  const std::string secret(recipient);
  routed result;
  for (std::size_t arrived = 0;;) {
    incoming_request request({secret, "10.0.0.1", "host", max_buffered});
    std::string to_server, to_peer;
    while (true) {
      const std::size_t used = request.feed(input.substr(0, arrived));
      input.remove_prefix(used);
      arrived -= used;
      if (request.error() || request.from() == sender::misdirected_peer) break;
      if (request.is_routable() && to_server.empty()) {
        to_server = request.format_for_server(true);
        to_peer = request.format_for_peer(owners_secret, {"key\r\n", true});
      }
      const std::string more = request.take_more_body();
      to_server += more;
      to_peer += more;
      if (request.is_received() || arrived == input.size()) break;
      LIFERING_CHECK(arrived < router_limits.bytes);
      arrived = std::min(arrived + piece, input.size());
    }
    if (!request.is_received() || to_server.empty()) {
      result.aborted = to_server;
      return result;
    }
    result.accepted.push_back(request.buffered());
    result.to_server += to_server;
    result.to_peer += to_peer;
  }
}

class strict_parser {
 public:
  explicit strict_parser(std::string_view bytes) : rest_(bytes) {}

  bool is_at_end() const { return rest_.empty(); }

  /// Returns nothing if the body is incomplete.
  std::optional<http_request> next() {
    http_request request;
    request.method = token(" ");
    request.target = until(" ");
    LIFERING_CHECK(!request.target.empty() && request.target.find('\t') == std::string::npos);
    LIFERING_CHECK(until("\r\n") == "HTTP/1.1");
    while (!rest_.starts_with("\r\n")) {
      const std::string_view name = token(": ");
      request.headers.emplace_back(name, until("\r\n"));
    }
    until("\r\n");

    const std::string upgrade = take_header(request.headers, "Upgrade");
    LIFERING_CHECK(upgrade.empty() || upgrade == "websocket");
    LIFERING_CHECK(take_header(request.headers, "Connection") ==
                   (upgrade.empty() ? "" : "Upgrade"));
    LIFERING_CHECK(find_header(request.headers, forwarded_header) == nullptr);
    const std::string length = take_header(request.headers, "Content-Length");
    const std::string coding = take_header(request.headers, "Transfer-Encoding");
    LIFERING_CHECK(coding.empty() || (coding == "chunked" && length.empty()));
    if (!length.empty() && !take(number(length, 10), request.body)) return std::nullopt;
    for (std::uint64_t size = coding.size(); size > 0;) {
      if (is_at_end()) return std::nullopt;
      size = number(until("\r\n"), 16);
      LIFERING_CHECK(take(size, request.body) && until("\r\n").empty());
    }
    return request;
  }

 private:
  std::string_view until(std::string_view delimiter) {
    const std::size_t end = rest_.find(delimiter);
    LIFERING_CHECK(end != rest_.npos);
    const std::string_view text = rest_.substr(0, end);
    for (const char each : text)
      LIFERING_CHECK(each == '\t' || (static_cast<unsigned char>(each) >= ' ' && each != '\x7f'));
    rest_.remove_prefix(end + delimiter.size());
    return text;
  }

  std::string_view token(std::string_view delimiter) {
    const std::string_view text = until(delimiter);
    LIFERING_CHECK(!text.empty() && text.find_first_of("\t \"(),/:;<=>?@[\\]{}") == text.npos);
    return text;
  }

  static std::uint64_t number(std::string_view text, int radix) {
    std::uint64_t value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, radix);
    LIFERING_CHECK(error == std::errc{} && end == text.data() + text.size());
    return value;
  }

  bool take(std::uint64_t size, std::string& body) {
    if (size > rest_.size()) return false;
    body += rest_.substr(0, size);
    rest_.remove_prefix(size);
    return true;
  }

  std::string_view rest_;
};

void check_output(const routed& output, const std::vector<http_request>& accepted) {
  strict_parser server(output.to_server);
  for (const http_request& expected : accepted) {
    const http_request parsed = server.next().value();
    LIFERING_CHECK(parsed.method == expected.method && parsed.target == expected.target);
    LIFERING_CHECK(parsed.headers == expected.headers && parsed.body == expected.body);
  }
  LIFERING_CHECK(server.is_at_end());
  LIFERING_CHECK(output.aborted.empty() || !strict_parser(output.aborted).next());
}

std::shared_ptr<const keyring> shared_key() {
  static const auto keys = [] {
    auto made = std::make_shared<keyring>();
    made->add(std::string(64, 'a'));
    return made;
  }();
  return keys;
}

/// What the owner's router reads of `text`, if `forged` is inserted into the hop at `at`.
std::string pass_hop(std::string_view text, std::size_t piece, std::string_view forged = {},
                     std::size_t at = 0) {
  hop_channel sender(shared_key(), true), owner(shared_key(), false);
  for (std::size_t sent = 0; sent < text.size(); sent += text.size() / 3 + 1)
    sender.send(text.substr(sent, text.size() / 3 + 1));
  std::string received, unexpected;
  const std::string greeting = sender.take_output();
  LIFERING_CHECK(hop_channel::is_greeting(greeting));
  owner.receive(greeting, received);
  sender.receive(owner.take_output(), unexpected);
  std::string hop = sender.take_output();
  hop.insert(at % hop.size(), forged);
  for (std::size_t arrived = 0; arrived < hop.size(); arrived += piece)
    owner.receive(std::string_view(hop).substr(arrived, piece), received);
  LIFERING_CHECK(unexpected.empty() && text.starts_with(received));
  return received;
}

/// No input is a request on a channel, and none is both a greeting and a request.
void check_stranger(std::string_view bytes, const routed& as_client) {
  hop_channel owner(shared_key(), false);
  std::string received;
  owner.receive(bytes, received);
  LIFERING_CHECK(received.empty() && !owner.is_open());
  if (bytes.size() >= hop_channel::recognized_size && hop_channel::is_greeting(bytes))
    LIFERING_CHECK(as_client.accepted.empty());
}

}  // namespace

/// The first two bytes choose the size of the pieces, and how much of a body is buffered.
void run(bytes_view input) {
  if (input.size() < 2) return;
  const std::string_view bytes = as_text(input.subspan(2));
  const routed whole = route(bytes, bytes.size(), bytes.size(), unguessable);
  check_output(whole, whole.accepted);
  const routed split = route(bytes, input[0] + 1U, input[1], unguessable);
  check_output(split, whole.accepted);
  const auto at_owner = [&](const std::string& hop) {
    return route(hop, 4096, input[1] / 2U, owners_secret);
  };
  check_output(at_owner(pass_hop(split.to_peer, input[0] + 1U)), whole.accepted);
  const routed damaged =
      at_owner(pass_hop(split.to_peer, 4096, bytes, std::size_t{input[0]} * input[1]));
  LIFERING_CHECK(damaged.accepted.size() <= whole.accepted.size());
  check_output(damaged,
               {whole.accepted.begin(), whole.accepted.begin() + std::ssize(damaged.accepted)});
  check_stranger(bytes, whole);
}

}  // namespace lifering::fuzz
