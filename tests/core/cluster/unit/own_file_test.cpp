// A member's files never replace anything that lifering has not written.
#include "cluster/files/own_file.hpp"

#include <sys/stat.h>

#include <filesystem>

#include "cluster/files/peers_file.hpp"
#include "cluster/routing/pins_file.hpp"
#include "cluster/validation.hpp"
#include "support/assertions/catch.hpp"
#include "support/members/log_recorder.hpp"
#include "support/processes/scratch.hpp"

namespace lifering_test::own_files {
namespace {

namespace fs = std::filesystem;
using namespace lifering::cluster_detail;

/// Has both kinds of file read and write the path, and checks that each warns.
void use_as_both_files(const std::string& path) {
  log_recorder log;
  const lifering::base::logger logger{log.sink(), lifering::log_level::warning};
  lifering::options given{.name = "a", .cluster = "shop"};
  given.pins_file = path;
  {
    peers_file peers(path, "shop", logger);
    CHECK(peers.read().empty());
    peers.save({lifering::endpoint::v4({10, 0, 0, 1}, 7946)});
    pins_file pins(given, logger);
    pins.save(*pins.restore(lifering::swim::make_record(initial_record(given))), [] {});
  }
  CHECK(log.contains("Failed to save peer addresses"));
  CHECK(log.contains("Failed to save pins"));
  CHECK(log.contains("left untouched"));
}

TEST_CASE("a file without lifering's header stays untouched") {
  const std::string content = GENERATE(as<std::string>{}, "10.0.0.1:7946\n", std::string(64, 'a'),
                                       "\n", "lifering", std::string(8192, '\0') + "an image");
  const scratch_file file(content);
  use_as_both_files(file.path());
  CHECK(content_of(file.path()) == content);
}

TEST_CASE("a FIFO, a directory and a symbolic link stay untouched, and block nothing") {
  const scratch_directory directory;
  const scratch_file empty("");
  REQUIRE(::mkfifo((directory / "fifo").c_str(), 0600) == 0);
  fs::create_directory(directory / "directory");
  fs::create_symlink("/dev/null", directory / "to-device");
  fs::create_symlink(empty.path(), directory / "to-file");
  fs::create_symlink(directory / "missing", directory / "dangling");
  for (const char* name : {"fifo", "directory", "to-device", "to-file", "dangling"}) {
    INFO(name);
    const fs::file_type before = fs::symlink_status(directory / name).type();
    use_as_both_files(directory / name);
    CHECK(fs::symlink_status(directory / name).type() == before);
  }
  CHECK(content_of(empty.path()).empty());
}

TEST_CASE("a peers file doesn't replace a pins file, even one that appears later") {
  const scratch_directory directory;
  const own_file peers{directory / "file", "lifering peers of"};
  const own_file pins{directory / "file", "lifering pins of"};
  std::string content;
  REQUIRE_FALSE(peers.read(content));
  REQUIRE_FALSE(pins.replace("lifering pins of a"));
  CHECK(peers.replace("lifering peers of shop"));
  CHECK(content_of(pins.path) == "lifering pins of a");
}

TEST_CASE("a file is replaced if it is empty, was zeroed by a power loss, or has the header") {
  const scratch_file file(GENERATE(as<std::string>{}, "", std::string(100, '\0'), "header, old"));
  CHECK_FALSE(own_file{file.path(), "header"}.replace("header, new"));
  CHECK(content_of(file.path()) == "header, new");
}

}  // namespace
}  // namespace lifering_test::own_files
