// Any text as a key file. It is either parsed, or rejected with a message that never quotes it.
#include "wire/encryption/key_file.hpp"

#include <string>

#include "fuzz/fuzz_target.hpp"

namespace lifering::fuzz {

void run(bytes_view input) {
  const auto parsed = wire::parse_keys("f", as_text(input));
  const auto keys = parsed.value_or({});
  LIFERING_CHECK(!parsed == keys.empty());
  LIFERING_CHECK(keys.size() <= keyring::max_keys);
  if (!parsed) LIFERING_CHECK(parsed.message().starts_with("the key file \"f\" "));
  std::string again;
  for (const auto& key : keys)
    again += std::string(key->to_text().view()) + "\n";
  const auto same = wire::parse_keys("f", again).value_or({});
  LIFERING_CHECK(same.size() == keys.size());
  for (std::size_t i = 0; i < same.size(); ++i)
    LIFERING_CHECK(same[i]->id() == keys[i]->id());
}

}  // namespace lifering::fuzz
