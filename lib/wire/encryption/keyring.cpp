#include "wire/encryption/keyring.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.hpp"
#include "base/text.hpp"

namespace lifering::wire {
namespace {

using found_problem = std::optional<problem>;

auto find(std::vector<key_ptr>& keys, std::string_view id) {
  return std::find_if(keys.begin(), keys.end(),
                      [&](const key_ptr& key) { return key->id() == id; });
}

found_problem wrong(std::string text) {
  return problem{errc::invalid_option, std::move(text)};
}

found_problem append(std::vector<key_ptr>& keys, key_ptr key) {
  if (keys.size() == keys_max) {
    return wrong(std::to_string(keys_max) + " keys are held, which is the most; remove one first");
  }
  keys.push_back(std::move(key));
  return std::nullopt;
}

found_problem append_missing(std::vector<key_ptr>& keys, const std::vector<key_ptr>& more) {
  for (const auto& key : more) {
    LIFERING_CHECK(key);
    if (find(keys, key->id()) != keys.end()) continue;
    if (auto found = append(keys, key)) return found;
  }
  return std::nullopt;
}

found_problem unknown(std::string_view id) {
  return wrong("no key with the id " + base::quoted(id) + " is held");
}

}  // namespace

keyring::keyring(encryption_mode mode, std::vector<key_ptr> keys) {
  for (auto& key : keys)
    LIFERING_CHECK(!add(std::move(key)));
  LIFERING_CHECK(!set_mode(mode));
}

template <class Change>
std::optional<problem> keyring::change(Change change) {
  const std::lock_guard lock(mutex_);
  auto next = std::make_shared<key_set>(*current_);
  found_problem found = change(*next);
  if (!found) current_ = std::move(next);
  return found;
}

std::optional<problem> keyring::add(key_ptr key) {
  LIFERING_CHECK(key);
  return change([&](key_set& next) -> found_problem {
    if (find(next.keys, key->id()) != next.keys.end()) {
      return wrong("the key " + key->id() + " is held already");
    }
    return append(next.keys, std::move(key));
  });
}

std::optional<problem> keyring::add_missing(std::vector<key_ptr> keys, const std::string& file) {
  return change([&](key_set& next) {
    if (!file.empty() && std::ranges::count(next.files, file) == 0) next.files.push_back(file);
    return append_missing(next.keys, keys);
  });
}

std::optional<problem> keyring::replace(std::vector<key_ptr> keys) {
  LIFERING_CHECK(!keys.empty());
  return change([&](key_set& next) {
    for (const auto& id : next.removed) {
      if (find(keys, id) != keys.end() && find(next.keys, id) == next.keys.end())
        return wrong("the key " + id + " was removed, but is still in a key file; delete it there");
    }
    next.keys.clear();
    return append_missing(next.keys, keys);
  });
}

std::optional<problem> keyring::use(std::string_view id) {
  return change([&](key_set& next) -> found_problem {
    const auto key = find(next.keys, id);
    if (key == next.keys.end()) return unknown(id);
    std::rotate(next.keys.begin(), key, key + 1);
    return std::nullopt;
  });
}

std::optional<problem> keyring::remove(std::string_view id) {
  return change([&](key_set& next) -> found_problem {
    const auto key = find(next.keys, id);
    if (key == next.keys.end()) return unknown(id);
    if (next.encrypts() && key == next.keys.begin()) {
      return wrong("the key " + (*key)->id() + " encrypts; use another one first");
    }
    if (next.removed.size() == keys_max) next.removed.erase(next.removed.begin());
    next.removed.emplace_back(id);
    next.keys.erase(key);
    return std::nullopt;
  });
}

std::optional<problem> keyring::set_mode(encryption_mode mode) {
  return change([&](key_set& next) -> found_problem {
    if (mode != encryption_mode::off && next.keys.empty()) {
      return wrong("encryption needs a key, and none is held");
    }
    next.mode = mode;
    return std::nullopt;
  });
}

}  // namespace lifering::wire
