// Any bytes on a connection between two nodes of the cache, before and after the handshake.
// A message that is accepted must survive being encoded and decoded again.
#include <string>
#include <utility>
#include <vector>

#include "cache/wire/codec.hpp"
#include "cache/wire/framing.hpp"
#include "fuzz/fuzz_target.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  using namespace cache_detail;
  const credentials first{"fuzz", {{.name = "shards"}}, nullptr, 1};
  const credentials second{"fuzz", {{.name = "shards"}}, nullptr, 2};
  std::vector<message> messages;
  const auto deliver = [&](std::string bytes, framing& to) { to.consume(bytes, messages); };

  framing fresh(second, false);
  deliver(std::string(as_text(input)), fresh);

  framing dialer(first, true);
  framing acceptor(second, false);
  for (int round = 0; round < 2; ++round) {
    deliver(std::exchange(dialer.output(), {}), acceptor);
    deliver(std::exchange(acceptor.output(), {}), dialer);
  }
  acceptor.authenticate(commitment_to(first.secret));
  LIFERING_CHECK(acceptor.is_authenticated());
  std::string frame;
  append_number(frame, input.size());
  deliver(frame.append(as_text(input)), acceptor);

  for (const message& each : messages) {
    std::string once;
    encode(each, once);
    std::string_view rest = once;
    const auto again = decode(rest, second.settings);
    LIFERING_CHECK(again && rest.empty());
    std::string twice;
    encode(*again, twice);
    LIFERING_CHECK(once == twice);
  }
}

}  // namespace lifering::fuzz
