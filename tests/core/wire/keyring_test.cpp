// Encryption keys: how they are changed, read from files, and kept secret.

#include <unistd.h>

#include <array>
#include <atomic>
#include <filesystem>
#include <lifering/cluster/keyring.hpp>
#include <string>
#include <system_error>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

#include "support/assertions/catch.hpp"
#include "support/processes/scratch.hpp"
#include "wire/encryption/key_file.hpp"
#include "wire/keys.hpp"

using lifering::encryption_mode;
using lifering::keyring;
using lifering::base::secret_text;
using lifering::wire::load_keys;
using lifering::wire::parse_keys;
using lifering::wire::secret_key;
using lifering::wire::testing::test_key;
using lifering::wire::testing::test_key_text;
using lifering::wire::testing::test_keyring;
namespace wire = lifering::wire;
namespace fs = std::filesystem;

namespace {

std::string new_key() {
  std::array<char, lifering::key_text_size> text{};
  lifering::generate_key(text);
  return {text.begin(), text.end()};
}

std::string text_of(const secret_key& key) {
  return std::string(key.to_text().view());
}

}  // namespace

TEST_CASE("a key can be added and made primary, and can be removed only while it is not primary",
          "[wire][encryption]") {
  const auto ring = test_keyring(encryption_mode::require, {1});
  const auto first = test_key(1)->id();
  const auto second = test_key(2)->id();

  CHECK_THROWS_WITH(ring->use(second), "encryption key \"" + second + "\" is not in the keyring");
  ring->add(test_key_text(2));
  CHECK_THROWS_WITH(ring->add(test_key_text(2)),
                    "encryption key " + second + " is already in the keyring");
  CHECK(ring->ids() == std::vector{first, second});
  CHECK_THROWS_WITH(ring->remove(first), "cannot remove the primary encryption key " + first +
                                             "; make another key primary first");
  ring->use(second);
  CHECK(ring->ids() == std::vector{second, first});
  ring->remove(first);
  CHECK_THROWS_AS(ring->remove(first), std::system_error);
  CHECK(ring->ids() == std::vector{second});
}

TEST_CASE("an empty keyring cannot enable encryption, and the key in use cannot be removed",
          "[wire][encryption]") {
  keyring ring;
  CHECK_THROWS_WITH(ring.set_mode(encryption_mode::accept),
                    "cannot enable encryption: the keyring is empty");
  CHECK(ring.mode() == encryption_mode::off);
  ring.add(test_key_text(1));
  ring.set_mode(encryption_mode::require);
  CHECK(ring.mode() == encryption_mode::require);
  CHECK_THROWS_AS(ring.remove(test_key(1)->id()), std::system_error);
  ring.set_mode(encryption_mode::off);
  ring.remove(test_key(1)->id());
  CHECK(ring.ids().empty());
}

TEST_CASE("adding a key enables encryption, unless a mode was set explicitly",
          "[wire][encryption]") {
  keyring by_text;
  CHECK(by_text.mode() == encryption_mode::off);
  by_text.add(new_key());
  CHECK(by_text.mode() == encryption_mode::require);

  keyring by_file;
  REQUIRE(by_file.add_file(lifering_test::scratch_file(new_key()).path()));
  CHECK(by_file.mode() == encryption_mode::require);

  keyring rolling_out;
  rolling_out.set_mode(encryption_mode::off);
  rolling_out.add(new_key());
  CHECK(rolling_out.mode() == encryption_mode::off);
}

TEST_CASE("a keyring holds at most eight keys", "[wire][encryption]") {
  keyring ring;
  for (std::size_t i = 0; i < keyring::max_keys; ++i)
    ring.add(new_key());
  CHECK_THROWS_AS(ring.add(new_key()), std::system_error);
  CHECK(ring.ids().size() == keyring::max_keys);
}

TEST_CASE("the error for a malformed key does not contain the key", "[wire][encryption]") {
  const std::string almost = new_key().substr(0, 43);
  CHECK_THROWS_WITH(keyring().add(almost), !Catch::Matchers::ContainsSubstring(almost));
}

TEST_CASE("concurrent readers never see a partial keyring update", "[wire][encryption][threads]") {
  const auto ring = test_keyring(encryption_mode::require, {1});
  const auto first = test_key(1);
  const auto second = test_key(2);
  std::atomic<bool> done = false;
  std::atomic<int> torn = 0;
  std::vector<std::thread> readers;
  for (int i = 0; i < 2; ++i) {
    readers.emplace_back([&] {
      while (!done) {
        const auto ids = ring->ids();
        const bool is_whole = ids.size() == 1 || (ids.size() == 2 && ids[0] != ids[1]);
        if (!is_whole || ids.front().size() != 16) ++torn;
      }
    });
  }
  for (int i = 0; i < 500; ++i) {
    const auto& next = i % 2 == 0 ? second : first;
    const auto& last = i % 2 == 0 ? first : second;
    CHECK_NOTHROW(ring->add(text_of(*next)));
    CHECK_NOTHROW(ring->use(next->id()));
    CHECK_NOTHROW(ring->remove(last->id()));
  }
  done = true;
  for (auto& reader : readers)
    reader.join();
  CHECK(torn == 0);
}

TEST_CASE("add_file() adds either all new keys of a file or none, and its errors contain no key",
          "[wire][encryption]") {
  const auto first = new_key();
  const auto with_new_keys = [&](int count) {
    std::string text = "# keys\n" + first + '\n';
    for (int i = 0; i < count; ++i)
      text += new_key() + '\n';
    return text;
  };
  keyring keys;
  keys.add(first);
  lifering_test::scratch_file file(with_new_keys(1));
  REQUIRE(keys.add_file(file.path()));
  CHECK(keys.ids().size() == 2);
  CHECK_FALSE(keys.add_file(
      lifering_test::scratch_file(with_new_keys(7)).path()));  // That would be nine keys.
  CHECK(keys.ids().size() == 2);
  file.set_mode(0640);
  const auto added = keys.add_file(file.path());
  CHECK(added.error() == lifering::errc::invalid_option);
  CHECK(added.message().find(file.path()) != std::string::npos);
  CHECK(added.message().find(first) == std::string::npos);
  const auto mistaken = keys.add_file(first);
  CHECK_FALSE(mistaken);
  CHECK(mistaken.message().find(first) == std::string::npos);
}

TEST_CASE("saved keys can be reloaded, and a reload does not restore a removed key",
          "[wire][encryption]") {
  const lifering_test::scratch_file file(test_key_text(1) + '\n' + test_key_text(2));
  keyring keys;
  CHECK_FALSE(keys.reload());
  CHECK_FALSE(keys.save());
  REQUIRE(keys.add_file(file.path()));
  keys.use(test_key(2)->id());
  keys.remove(test_key(1)->id());
  CHECK(keys.check_save());
  CHECK(keys.reload().message().find("was removed") != std::string::npos);
  CHECK(keys.save());
  CHECK(keys.reload());
  CHECK(keys.ids() == std::vector{test_key(2)->id()});
  CHECK(std::distance(fs::directory_iterator(file.directory.path), {}) == 1);
}

TEST_CASE("keys are read through a symbolic link, but never written through one",
          "[wire][encryption]") {
  const lifering_test::scratch_file file(test_key_text(1));
  const auto link = file.directory.path + "/link";
  fs::create_symlink(file.path(), link);
  keyring keys;
  REQUIRE(keys.add_file(link));
  keys.add(test_key_text(2));
  CHECK(keys.check_save().message().find("key manually") != std::string::npos);
  CHECK(keys.save().message().find("symbolic link") != std::string::npos);
  CHECK(load_keys(file.path())->size() == 1);
}

TEST_CASE("encryption modes survive a round trip through their names", "[wire][encryption]") {
  for (const auto mode : {encryption_mode::off, encryption_mode::accept, encryption_mode::require})
    CHECK(lifering::parse_encryption_mode(to_string(mode)) == mode);
  CHECK_FALSE(lifering::parse_encryption_mode("on"));
}

TEST_CASE("wipe() overwrites a secret with zeros", "[wire][encryption]") {
  auto key = new_key();
  lifering::wipe(key);
  CHECK(key == std::string(lifering::key_text_size, '\0'));
}

TEST_CASE("generated keys are distinct, and a key's id is not a substring of the key",
          "[wire][encryption]") {
  const auto a = secret_key::generate();
  const auto b = secret_key::generate();
  CHECK(a->id() != b->id());
  CHECK(a->id().size() == 16);
  CHECK(text_of(*a).size() == 44);
  CHECK(text_of(*a).find(a->id()) == std::string::npos);
  CHECK(secret_key::from_text(text_of(*a))->id() == a->id());
  CHECK(secret_key::from_text(std::string(64, 'a'))->id() == test_key(0xaa)->id());
  static_assert(!std::is_copy_constructible_v<secret_key>);
  static_assert(!std::is_copy_constructible_v<secret_text>);
}

TEST_CASE("malformed encryption keys are rejected", "[wire][encryption]") {
  const auto good = text_of(*test_key(7));
  CHECK(secret_key::from_text(good));
  for (const auto& bad :
       {std::string(), std::string("secret"), good.substr(1), good + "=", std::string(44, '='),
        std::string(64, 'g'), std::string(63, 'a'), std::string(65, 'a'), std::string(44, '\0'),
        std::string(43, 'A') + "\n", " " + good.substr(1)}) {
    INFO(bad);
    CHECK_FALSE(secret_key::from_text(bad));
  }
}

TEST_CASE("a key file has one key per line, and may contain comments and whitespace",
          "[wire][encryption]") {
  const auto first = text_of(*test_key(1));
  const auto second = std::string(64, '2');
  const auto text = "\xef\xbb\xbf# made in May\r\n\n  " + first + " \t\r\n# older\n" + second;
  const auto keys = parse_keys("f", text).or_throw();
  REQUIRE(keys.size() == 2);
  CHECK(keys[0]->id() == test_key(1)->id());
  CHECK(keys[1]->id() == test_key(0x22)->id());
}

TEST_CASE("an error in a key file reports the path and the line, but never the key",
          "[wire][encryption]") {
  const auto good = text_of(*test_key(1));
  const auto error_for = [&](const std::string& text) {
    const auto found = parse_keys("/etc/keys", text);
    REQUIRE_FALSE(found);
    CHECK(found.message().find("\"/etc/keys\"") != std::string::npos);
    CHECK(found.message().find(good.substr(0, 10)) == std::string::npos);
    return found.message();
  };
  CHECK(error_for("") == "the key file \"/etc/keys\" contains no encryption keys");
  CHECK(error_for("# nothing\n") == "the key file \"/etc/keys\" contains no encryption keys");
  CHECK(error_for(good + "\n\n" + good.substr(0, 40) + "\n").find("on line 3") !=
        std::string::npos);
  CHECK(error_for(good + "\n" + good + "\n").find("contains the duplicate key") !=
        std::string::npos);
  std::string many;
  for (std::uint8_t i = 0; i <= keyring::max_keys; ++i)
    many += text_of(*test_key(i)) + "\n";
  CHECK(error_for(many) == "the key file \"/etc/keys\" has more than 8 keys");
}

TEST_CASE("a key file that other users can read or write is rejected", "[wire][encryption]") {
  lifering_test::scratch_file file(text_of(*test_key(1)) + "\n");
  const auto keys = load_keys(file.path()).or_throw();
  REQUIRE(keys.size() == 1);
  CHECK(keys[0]->id() == test_key(1)->id());
  for (const unsigned mode : {0640U, 0604U, 0620U, 0602U, 0610U, 0601U, 0644U, 0666U}) {
    file.set_mode(mode);
    const auto found = load_keys(file.path());
    REQUIRE_FALSE(found);
    CHECK(found.message().find("chmod 600") != std::string::npos);
  }
  file.set_mode(0400);
  CHECK(load_keys(file.path()));
  // As Kubernetes and systemd provide secrets: owned by root, and readable only by our group.
  file.set_mode(0440);
  CHECK(!load_keys(file.path()) == (::geteuid() != 0));
  if (::chown(file.path().c_str(), 0, 65534) == 0) CHECK_FALSE(load_keys(file.path()));
  file.set_mode(0400);
  // Only root can change a file's owner.
  if (::geteuid() == 0 && ::chown(file.path().c_str(), 65534, 65534) == 0) {
    const auto found = load_keys(file.path());
    REQUIRE_FALSE(found);
    CHECK(found.message().find("is owned by uid 65534") != std::string::npos);
  }
}

TEST_CASE("a key file is rejected if it is missing, too large or not a regular file",
          "[wire][encryption]") {
  const lifering_test::scratch_file file(std::string(wire::max_key_file + 1, '#'));
  CHECK(load_keys(file.path()).message().find("exceeds the size limit of 4096 bytes") !=
        std::string::npos);
  CHECK(load_keys(file.directory.path).message().find("is not a regular file") !=
        std::string::npos);
  CHECK(load_keys(file.directory.path + "/none").message().find("cannot be read: ") !=
        std::string::npos);
  CHECK(load_keys("/dev/zero").message().find("is not a regular file") != std::string::npos);
}

TEST_CASE("secret_text wipes the bytes that shrink() removes, and keeps its content when moved",
          "[wire][encryption]") {
  secret_text text(4);
  std::string("abcd").copy(text.data(), 4);
  text.shrink(2);
  CHECK(text.view() == "ab");
  CHECK(text.data()[2] == 0);
  secret_text other = std::move(text);
  CHECK(other.view() == "ab");
  other = secret_text(1);
  CHECK(other.view().size() == 1);
}
