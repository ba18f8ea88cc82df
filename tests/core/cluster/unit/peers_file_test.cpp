// The file that keeps the addresses of peers over a restart, also when it is damaged.
#include "cluster/files/peers_file.hpp"

#include <filesystem>
#include <fstream>

#include "support/assertions/catch.hpp"
#include "support/assertions/eventually.hpp"
#include "support/members/log_recorder.hpp"
#include "support/processes/scratch.hpp"

using lifering::endpoint;
using lifering::cluster_detail::peers_file;
using lifering_test::eventually;

namespace {

struct peers_file_fixture {
  peers_file open(std::string_view cluster = "shop") const {
    return {path, cluster, {log.sink(), lifering::log_level::info}};
  }
  std::vector<endpoint> read(std::string_view cluster = "shop") const {
    return open(cluster).read();
  }
  std::string text() const { return lifering_test::content_of(path); }

  mutable lifering_test::log_recorder log;
  const lifering_test::scratch_directory directory;
  const std::string path = directory / "peers";
};

std::vector<endpoint> some_peers(int count) {
  std::vector<endpoint> all;
  for (int i = 1; i <= count; ++i)
    all.push_back(*endpoint::parse("10.0.0." + std::to_string(i) + ":7946"));
  return all;
}

}  // namespace

TEST_CASE("saved peers are read back, but only for the same cluster", "[peers_file]") {
  const peers_file_fixture test;
  test.open().save(some_peers(3));  // The destructor waits for the write.
  CHECK(test.read() == some_peers(3));
  CHECK(test.log.lines().size() == 1);
  CHECK(test.log.contains("loaded 3 peer addresses to try in addition to the seeds."));
  CHECK(test.read("stock").empty());
  CHECK(test.log.contains("not a peers file for this cluster"));
}

TEST_CASE(
    "the save() that follows a write of the peers file is skipped, and an empty list is never "
    "written",
    "[peers_file]") {
  const peers_file_fixture test;
  {
    auto file = test.open();
    file.save(some_peers(1));
    REQUIRE(eventually([&] { return test.text().ends_with("end\n"); }));
    file.save(some_peers(2));
    file.save({});
  }
  CHECK(test.read() == some_peers(1));
  {
    auto file = test.open();
    file.save({});
    file.save(some_peers(2));
  }
  CHECK(test.read() == some_peers(2));
}

TEST_CASE("a peers file that is missing, truncated or invalid yields only its usable addresses",
          "[peers_file]") {
  const peers_file_fixture test;
  CHECK(test.read().empty());
  CHECK(test.log.contains("the file is missing or empty"));
  test.open().save(some_peers(3));
  std::filesystem::resize_file(test.path, test.text().size() - 6);
  CHECK(test.read() == some_peers(2));  // The third address has lost a digit of its port.
  CHECK(test.log.contains("the file is truncated"));
  std::ofstream(test.path) << std::string(100000, '\xff');
  CHECK(test.read().empty());
  std::filesystem::remove(test.path);
  test.open().save({*endpoint::parse("0.0.0.0:7946"), *endpoint::parse("10.0.0.1:0")});
  CHECK(test.read().empty());
  test.open().save(some_peers(65));
  CHECK(test.read() == some_peers(64));
}

TEST_CASE("a failure to write the peers file is logged once, and the write is retried",
          "[peers_file]") {
  const peers_file_fixture test;
  std::filesystem::remove(test.directory.path);
  auto file = test.open();
  REQUIRE(eventually([&] {
    file.save(some_peers(1));
    return test.log.contains("Failed to save peer addresses");
  }));
  for (int i = 0; i < 100; ++i)
    file.save(some_peers(1));
  CHECK(test.log.lines().size() == 1);
  std::filesystem::create_directory(test.directory.path);
  CHECK(eventually([&] {
    file.save(some_peers(1));
    return !test.text().empty();
  }));
}

TEST_CASE("in a large cluster, each member saves the peers whose names sort after its own",
          "[peers_file]") {
  lifering::cluster_detail::record_list present;
  for (int i = 100; i < 300; ++i) {
    lifering::swim::record_fields one;
    one.name = std::to_string(i);
    one.address = lifering::endpoint::v4({10, 0, 0, 1}, static_cast<std::uint16_t>(i));
    present.push_back(lifering::swim::make_record(one));
  }
  const auto chosen = peers_file::choose(present, "290", {});
  REQUIRE(chosen.size() == peers_file::max_peers);
  CHECK(chosen.front().port == 291);
  CHECK(chosen[9].port == 100);

  const std::vector<lifering::swim::view_entry> gone{
      {present[7], 1, lifering::member_state::failed}};
  present.resize(2);
  const auto few = peers_file::choose(present, "100", gone);
  CHECK(peers_file::choose(present, "100", std::vector(100, gone[0])).size() == 64);
  REQUIRE(few.size() == 2);
  CHECK(few[0].port == 101);
  CHECK(few[1].port == 107);
}

TEST_CASE("unchanged peers are not written again, and success is not logged", "[peers_file]") {
  const peers_file_fixture test;
  {
    auto file = test.open();
    for (const int count : {1, 2}) {
      REQUIRE(eventually([&] {
        file.save(some_peers(count));
        return test.text().ends_with(std::to_string(count) + ":7946\nend\n");
      }));
    }
    std::filesystem::remove(test.path);
    for (int i = 0; i < 100; ++i)
      file.save(some_peers(2));
  }
  CHECK(test.text().empty());
  CHECK(test.log.lines().empty());
}
