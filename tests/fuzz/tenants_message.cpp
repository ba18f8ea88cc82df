// Any bytes as a message between the members of a group of tenants, and as a stored response. What
// is accepted must survive being encoded and decoded again, and must not crash a holder.
#include "fuzz/fuzz_target.hpp"
#include "tenants/holder.hpp"

namespace lifering::fuzz {
namespace {

using namespace tenants_detail;

struct echo final : tenant {
  explicit echo(std::string_view stored) : text(stored) {}
  result<std::string> change(std::string_view request) override { return text = request; }
  result<std::string> read(std::string_view) const override { return text; }
  std::string encode() const override { return text; }
  std::string text;
};

template <class Value>
std::optional<Value> round_trip(std::string_view bytes) {
  Value value, again;
  if (!decode(bytes, value)) return std::nullopt;
  LIFERING_CHECK(decode(encode(value), again) && again == value);
  return value;
}

}  // namespace

void run(bytes_view input) {
  const std::string_view bytes = as_text(input);
  round_trip<reply>(bytes);
  const response kept = decode_response(bytes);
  LIFERING_CHECK(is_final(kept.type) && decode_response(encode(kept)) == kept);

  const auto incoming = round_trip<request>(bytes);
  if (!incoming) return;
  const tenants_options options;
  const tenant_factory make = make_tenant<echo>;
  holder machine(incoming->key, options, make, base::rng(1));
  const member_snapshot now{{incoming->holder}, true};
  machine.begin({*incoming, *incoming}, now);
  state_record found{1, "state"};
  if (incoming->is_retry) found.responses.push_back({response_name(*incoming), incoming->body});
  if (machine.loaded(found, now) == holder::need::save)
    LIFERING_CHECK(machine.write().responses.size() == 1);
}

}  // namespace lifering::fuzz
