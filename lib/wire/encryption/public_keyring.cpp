// <lifering/keyring.hpp>, implemented by wire::keyring.
#include "wire/encryption/public_keyring.hpp"

#include <sodium.h>

#include <algorithm>
#include <filesystem>

#include "base/check.hpp"
#include "wire/encryption/key_file.hpp"
#include "wire/encryption/secret_key.hpp"

namespace lifering {

static_assert(keyring::keys_max == wire::keys_max);

std::string_view to_string(encryption_mode mode) noexcept {
  switch (mode) {
    case encryption_mode::off:
      return "off";
    case encryption_mode::accept:
      return "accept";
    case encryption_mode::require:
      return "require";
  }
  return "unknown";
}

std::optional<encryption_mode> parse_encryption_mode(std::string_view text) noexcept {
  for (const auto mode :
       {encryption_mode::off, encryption_mode::accept, encryption_mode::require}) {
    if (text == to_string(mode)) return mode;
  }
  return std::nullopt;
}

keyring::keyring() : inside_(std::make_shared<wire::keyring>()) {}
keyring::~keyring() = default;

std::optional<problem> keyring::add(std::string_view key) {
  auto made = wire::secret_key::from_text(key);
  if (!made) {
    return problem{errc::invalid_option,
                   "this is no key; 64 hexadecimal digits or 44 characters of base64 are one"};
  }
  return inside_->add(std::move(made));
}

std::optional<problem> keyring::add_file(const std::string& path) {
  std::vector<wire::key_ptr> keys;
  if (auto found = wire::load_keys(path, keys)) return found;
  return inside_->add_missing(std::move(keys), path);
}

std::optional<problem> keyring::reload() {
  const auto held = inside_->snapshot();
  std::vector<wire::key_ptr> all;
  for (const auto& path : held->files) {
    std::error_code error;  // A further file may only have served to bring a key in.
    if (path != held->files.front() && !std::filesystem::exists(path, error) && !error) continue;
    std::vector<wire::key_ptr> keys;
    if (auto found = wire::load_keys(path, keys)) return found;
    all.insert(all.end(), keys.begin(), keys.end());
  }
  if (all.empty()) return problem{errc::invalid_option, "no key file has been given"};
  return inside_->replace(std::move(all));
}

std::string keyring::file() const {
  const auto held = inside_->snapshot();
  return held->files.empty() ? "" : held->files.front();
}

std::optional<problem> keyring::save() {
  const auto held = inside_->snapshot();
  return wire::store_keys(held->files, held->keys, base::replacement::real);
}

std::optional<problem> keyring::check_save() const {
  const auto held = inside_->snapshot();
  return wire::store_keys(held->files, held->keys, base::replacement::dry_run);
}

std::optional<problem> keyring::use(std::string_view id) {
  return inside_->use(id);
}

std::optional<problem> keyring::remove(std::string_view id) {
  return inside_->remove(id);
}

std::optional<problem> keyring::set_mode(encryption_mode mode) {
  return inside_->set_mode(mode);
}

encryption_mode keyring::mode() const {
  return inside_->snapshot()->mode;
}

std::vector<std::string> keyring::ids() const {
  std::vector<std::string> result;
  const auto held = inside_->snapshot();  // Must outlive the loop, whatever other threads change.
  for (const auto& key : held->keys)
    result.push_back(key->id());
  return result;
}

std::optional<problem> keyring::derive(std::string_view id, std::string_view purpose,
                                       std::span<std::uint8_t, 32> derived) const {
  const auto held = inside_->snapshot();
  const auto key = std::ranges::find(held->keys, id, &wire::secret_key::id);
  if (key == held->keys.end()) {
    return problem{errc::invalid_option, "no key has this id; ids() lists those that are held"};
  }
  const std::string input = std::string("lifering derived key: ").append(purpose);
  crypto_generichash(derived.data(), derived.size(),
                     reinterpret_cast<const std::uint8_t*>(input.data()), input.size(),
                     (*key)->data(), wire::secret_key::size);
  return std::nullopt;
}

void generate_key(std::span<char, key_text_size> text) {
  const auto made = wire::secret_key::generate()->to_text();
  LIFERING_CHECK(made.view().size() == text.size());
  std::copy(made.view().begin(), made.view().end(), text.begin());
}

void wipe(std::span<char> secret) noexcept {
  sodium_memzero(secret.data(), secret.size());
}

}  // namespace lifering
