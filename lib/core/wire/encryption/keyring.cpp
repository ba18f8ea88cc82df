#include <sodium.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <lifering/cluster/keyring.hpp>
#include <lifering/detail/throw_if.hpp>
#include <system_error>
#include <utility>

#include "base/check.hpp"
#include "base/system/secret_file.hpp"
#include "base/text.hpp"
#include "wire/encryption/key_file.hpp"
#include "wire/encryption/key_set.hpp"

namespace lifering {
namespace {

using wire::key_ptr;
using wire::key_set;

/// Throws an invalid_option error with this message.
void reject(std::string message) {
  throw_if(problem{errc::invalid_option, std::move(message)});
}

/// Runs `work`, and returns the error that it throws.
result<> as_result(auto work) try {
  work();
  return {};
} catch (const std::system_error& error) {
  return failure(error.code(), error.what());
}

bool has_key(const std::vector<key_ptr>& keys, std::string_view id) {
  return std::ranges::count(keys, id, &wire::secret_key::id) > 0;
}

/// The position of the key with this id. Throws if there is none.
auto find_key(auto& keys, std::string_view id) {
  if (!has_key(keys, id)) reject("encryption key " + base::quoted(id) + " is not in the keyring");
  return std::ranges::find(keys, id, &wire::secret_key::id);
}

/// Appends those of `more` that `keys` lacks. Throws if that exceeds the limit of keys.
void append_missing(std::vector<key_ptr>& keys, const std::vector<key_ptr>& more) {
  for (const auto& key : more) {
    if (!has_key(keys, key->id())) keys.push_back(key);
  }
  if (keys.size() > keyring::max_keys)
    reject("the keyring is limited to " + std::to_string(keyring::max_keys) +
           " encryption keys; remove a key first");
}

}  // namespace

std::string_view to_string(encryption_mode mode) noexcept {
  constexpr std::array names{"off", "accept", "require"};
  const auto index = static_cast<std::size_t>(mode);
  return index < names.size() ? names[index] : "unknown";
}

std::optional<encryption_mode> parse_encryption_mode(std::string_view text) noexcept {
  using enum encryption_mode;
  for (const auto mode : {off, accept, require}) {
    if (text == to_string(mode)) return mode;
  }
  return std::nullopt;
}

keyring::keyring() : current_(std::make_shared<key_set>()) {}

std::shared_ptr<const key_set> keyring::snapshot() const {
  const std::lock_guard lock(mutex_);
  return current_;
}

/// Calls `apply` on a copy of the key set, and then makes the copy current. If `apply` throws, the
/// keyring stays unchanged.
template <class Change>
void keyring::change(Change apply) {
  const std::lock_guard lock(mutex_);
  auto next = std::make_shared<key_set>(*current_);
  apply(*next);
  current_ = std::move(next);
}

void keyring::add(std::string_view text) {
  const auto key = wire::secret_key::from_text(text);
  if (!key)
    reject("invalid encryption key: expected 64 hexadecimal digits or 44 base64 characters");
  change([&](key_set& next) {
    if (has_key(next.keys, key->id()))
      reject("encryption key " + key->id() + " is already in the keyring");
    append_missing(next.keys, {key});
  });
}

void keyring::use(std::string_view id) {
  change([&](key_set& next) {
    const auto key = find_key(next.keys, id);
    std::rotate(next.keys.begin(), key, key + 1);
  });
}

void keyring::remove(std::string_view id) {
  change([&](key_set& next) {
    const auto key = find_key(next.keys, id);
    if (next.encrypts() && key == next.keys.begin())
      reject("cannot remove the primary encryption key " + (*key)->id() +
             "; make another key primary first");
    if (next.removed.size() == max_keys) next.removed.erase(next.removed.begin());
    next.removed.emplace_back(id);
    next.keys.erase(key);
  });
}

void keyring::set_mode(encryption_mode mode) {
  change([&](key_set& next) {
    next.chosen_mode = mode;
    if (mode != encryption_mode::off && next.keys.empty())
      reject("cannot enable encryption: the keyring is empty");
  });
}

encryption_mode keyring::mode() const {
  return snapshot()->mode();
}

std::vector<std::string> keyring::ids() const {
  std::vector<std::string> all;
  for (const auto current = snapshot(); const auto& key : current->keys)
    all.push_back(key->id());
  return all;
}

result<> keyring::add_file(const std::string& path) {
  return as_result([&] {
    const auto keys = wire::load_keys(path).or_throw();
    change([&](key_set& next) {
      if (std::ranges::count(next.files, path) == 0) next.files.push_back(path);
      append_missing(next.keys, keys);
    });
  });
}

result<> keyring::reload() {
  return as_result([&] {
    std::vector<key_ptr> keys;
    for (const auto current = snapshot(); const auto& path : current->files) {
      // Skip an additional key file that no longer exists: the operator may have deleted it after
      // adding its key. The first file must exist.
      std::error_code error;
      const bool is_gone = !std::filesystem::exists(path, error) && !error;
      if (keys.empty() || !is_gone) append_missing(keys, wire::load_keys(path).or_throw());
    }
    if (keys.empty()) reject("no key file is configured");
    change([&](key_set& next) {
      for (const auto& id : next.removed) {
        if (has_key(keys, id) && !has_key(next.keys, id))
          reject(
              "encryption key " + id +
              " was removed from the keyring but is still in a key file; delete it from the file");
      }
      next.keys = keys;
    });
  });
}

std::string keyring::file() const {
  const auto current = snapshot();
  return current->files.empty() ? "" : current->files.front();
}

result<> keyring::save() {
  return wire::store_keys(*snapshot(), base::replacement::real);
}

result<> keyring::check_save() const {
  return wire::store_keys(*snapshot(), base::replacement::dry_run);
}

result<> keyring::derive(std::string_view id, std::string_view purpose,
                         std::span<std::uint8_t, 32> derived) const {
  return as_result([&, current = snapshot()] {
    const std::string input = std::string("lifering derived key: ").append(purpose);
    crypto_generichash(derived.data(), derived.size(),
                       reinterpret_cast<const std::uint8_t*>(input.data()), input.size(),
                       (*find_key(current->keys, id))->data(), wire::secret_key::size);
  });
}

void generate_key(std::span<char, key_text_size> text) {
  const auto made = wire::secret_key::generate()->to_text();
  LIFERING_CHECK(made.view().size() == text.size());
  std::copy(made.view().begin(), made.view().end(), text.begin());
}

void wipe(std::span<char> secret) noexcept {
  base::wipe(secret);
}

}  // namespace lifering
