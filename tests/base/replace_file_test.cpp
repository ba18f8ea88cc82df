#include "base/system/replace_file.hpp"

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>

#include "support/catch.hpp"
#include "support/scratch.hpp"

namespace lifering::base {
namespace {

namespace fs = std::filesystem;

/// A folder with a file "victim", which no write may change.
struct shared_folder {
  shared_folder() { std::ofstream(victim) << "precious"; }

  const lifering_test::scratch_folder scratch;
  const fs::path path = scratch.path;
  const fs::path victim = path / "victim";
  const fs::path file = path / "file";
};

TEST_CASE("A file is read whole or up to a limit, and an error leaves no content") {
  const shared_folder folder;
  const std::string written(10'000, 'x');
  REQUIRE(!create_file(folder.file, written));
  CHECK(create_file(folder.file, "again") == std::errc::file_exists);
  std::string content = "old";
  CHECK((!read_file(folder.file, content) && content == written));
  CHECK((!read_file(folder.file, content, 5000) && content.size() == 5000));
  CHECK(read_file(folder.path, content) == std::errc::is_a_directory);
  CHECK(content.empty());
  CHECK(read_file(folder.path / "missing", content) == std::errc::no_such_file_or_directory);
}

TEST_CASE("Replacing a file follows no link, under its own name or a temporary one") {
  const shared_folder folder;
  const std::string planted = GENERATE("file", "file.new", "file.tmp", "file.XXXXXX");
  const std::string kind = GENERATE("symbolic", "hard", "dangling");
  CAPTURE(planted, kind);
  if (kind == "hard") {
    fs::create_hard_link(folder.victim, folder.path / planted);
  } else {
    fs::create_symlink(kind == "dangling" ? folder.path / "absent" : folder.victim,
                       folder.path / planted);
  }
  REQUIRE_FALSE(replace_file(folder.file, "ours"));
  CHECK(lifering_test::content_of(folder.file) == "ours");
  CHECK_FALSE(fs::is_symlink(folder.file));
  CHECK(lifering_test::content_of(folder.victim) == "precious");
  CHECK_FALSE(fs::exists(folder.path / "absent"));
}

TEST_CASE("Rewriting a file keeps its mode, and refuses a link or another user's file") {
  const shared_folder folder;
  fs::create_symlink(folder.victim, folder.file);
  for (const auto how : {replacement::dry_run, replacement::real})
    CHECK(rewrite_file(folder.file, "secret", how) == std::errc::too_many_symbolic_link_levels);
  CHECK(lifering_test::content_of(folder.victim) == "precious");

  fs::remove(folder.file);
  std::ofstream(folder.file) << "old";
  fs::permissions(folder.file, fs::perms{0644});
  CHECK_FALSE(rewrite_file(folder.file, "secret", replacement::dry_run));
  CHECK(lifering_test::content_of(folder.file) == "old");
  CHECK_FALSE(rewrite_file(folder.file, "secret", replacement::real));
  CHECK(lifering_test::content_of(folder.file) == "secret");
  CHECK(fs::status(folder.file).permissions() == fs::perms{0640});
  CHECK(std::distance(fs::directory_iterator(folder.path), {}) == 2);

  if (::geteuid() == 0 && ::chown(folder.file.c_str(), 65534, 65534) == 0) {
    CHECK(rewrite_file(folder.file, "newer", replacement::real) ==
          std::errc::operation_not_permitted);
    CHECK(lifering_test::content_of(folder.file) == "secret");
  }
}

}  // namespace
}  // namespace lifering::base
