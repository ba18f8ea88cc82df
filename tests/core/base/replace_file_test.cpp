#include "base/system/replace_file.hpp"

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>

#include "support/assertions/catch.hpp"
#include "support/processes/scratch.hpp"

namespace lifering::base {
namespace {

namespace fs = std::filesystem;

/// A directory with a file "victim", which no write may change.
struct shared_directory {
  shared_directory() { std::ofstream(victim) << "precious"; }

  const lifering_test::scratch_directory scratch;
  const fs::path path = scratch.path;
  const fs::path victim = path / "victim";
  const fs::path file = path / "file";
};

TEST_CASE(
    "read_file() reads a whole file or up to a limit, and returns no content after an error") {
  const shared_directory directory;
  const std::string written(10'000, 'x');
  REQUIRE(!create_file(directory.file, written));
  CHECK(create_file(directory.file, "again") == std::errc::file_exists);
  std::string content = "old";
  CHECK((!read_file(directory.file, content) && content == written));
  CHECK((!read_file(directory.file, content, 5000) && content.size() == 5000));
  CHECK(read_file(directory.path, content) == std::errc::is_a_directory);
  CHECK(content.empty());
  CHECK(read_file(directory.path / "missing", content) == std::errc::no_such_file_or_directory);
}

TEST_CASE(
    "replace_file() follows no link that was planted at the file's name or at a temporary name") {
  const shared_directory directory;
  const std::string planted = GENERATE("file", "file.new", "file.tmp", "file.XXXXXX");
  const std::string kind = GENERATE("symbolic", "hard", "dangling");
  CAPTURE(planted, kind);
  if (kind == "hard") {
    fs::create_hard_link(directory.victim, directory.path / planted);
  } else {
    fs::create_symlink(kind == "dangling" ? directory.path / "absent" : directory.victim,
                       directory.path / planted);
  }
  REQUIRE_FALSE(replace_file(directory.file, "ours"));
  CHECK(lifering_test::content_of(directory.file) == "ours");
  CHECK_FALSE(fs::is_symlink(directory.file));
  CHECK(lifering_test::content_of(directory.victim) == "precious");
  CHECK_FALSE(fs::exists(directory.path / "absent"));
}

TEST_CASE(
    "rewrite_file() keeps the owner's and group's mode, and rejects a symlink or another user's "
    "file") {
  const shared_directory directory;
  fs::create_symlink(directory.victim, directory.file);
  for (const auto how : {replacement::dry_run, replacement::real})
    CHECK(rewrite_file(directory.file, "secret", how) == std::errc::too_many_symbolic_link_levels);
  CHECK(lifering_test::content_of(directory.victim) == "precious");

  fs::remove(directory.file);
  std::ofstream(directory.file) << "old";
  fs::permissions(directory.file, fs::perms{0644});
  CHECK_FALSE(rewrite_file(directory.file, "secret", replacement::dry_run));
  CHECK(lifering_test::content_of(directory.file) == "old");
  CHECK_FALSE(rewrite_file(directory.file, "secret", replacement::real));
  CHECK(lifering_test::content_of(directory.file) == "secret");
  CHECK(fs::status(directory.file).permissions() == fs::perms{0640});
  CHECK(std::distance(fs::directory_iterator(directory.path), {}) == 2);

  if (::geteuid() == 0 && ::chown(directory.file.c_str(), 65534, 65534) == 0) {
    CHECK(rewrite_file(directory.file, "newer", replacement::real) ==
          std::errc::operation_not_permitted);
    CHECK(lifering_test::content_of(directory.file) == "secret");
  }
}

}  // namespace
}  // namespace lifering::base
