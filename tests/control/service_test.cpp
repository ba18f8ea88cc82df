// lifering-agent as a service manager sees it.
#include <sys/un.h>

#include <csignal>

#include "base/descriptor.hpp"
#include "control/server/listener.hpp"
#include "support.hpp"
#include "support/key_file.hpp"

using namespace lifering_test;

TEST_CASE("SIGHUP replaces the keys by those of the file, unless that is broken") {
  const key_file file;
  agent member("a", {}, file.required());
  const auto primary_key = [&] { return member.ask("keys")["keys"][0].text(); };
  const auto before = primary_key();
  std::ofstream(file.path()) << "half a k";
  member.own().signal(SIGHUP);
  CHECK(eventually_logs(member, "the keys stay as they were"));
  CHECK(primary_key() == before);
  std::ofstream(file.path()) << new_key();
  member.own().signal(SIGHUP);
  CHECK(eventually([&] { return primary_key() != before; }));
  CHECK(member.ask("keys")["keys"].size() == 1);

  // A key that was removed doesn't come back from a file that nobody has updated.
  const auto revoked = primary_key();
  member.ask("key add " + key_file().path());
  member.ask("key use " + member.ask("keys")["keys"][1].text());
  member.ask("key remove " + revoked);
  member.own().signal(SIGHUP);
  CHECK(eventually_logs(member, revoked + " was removed"));
}

TEST_CASE("a key file that isn't there yet is worth another try, a wrong option is not") {
  agent::words words{LIFERING_AGENT,         "--name=a",
                     "--cluster=c",          "--bind=127.0.0.1:0",
                     "--encryption=require", "--key-file=/nonexistent/key"};
  CHECK(run_to_end(words).code == 75);
  words.push_back("--log-format=xml");
  CHECK(run_to_end(words).code == 2);
}

TEST_CASE("an answer carries the id of its command") {
  agent member("a");
  CHECK(member.ask("@7 owner key")["id"].text() == "7");
  CHECK(member.ask("@\" nonsense")["id"].text() == "\"");
  CHECK_FALSE(member.ask("owner @key").has("id"));
  CHECK(member.ask("@last leave")["id"].text() == "last");
}

TEST_CASE("SIGTERM doesn't wait for a command that waits for the network", "[long]") {
  auto all = form_cluster(2, {"--profile", "lan", "--tolerated-outage", "600000"});
  all[1]->own().signal(SIGSTOP);
  all[0]->own().write("drain\nsend-reliably n1 hello\n");
  all[0]->wait_for_event("updated", "n0");
  all[0]->own().signal(SIGTERM);
  CHECK(all[0]->own().wait(std::chrono::seconds(8)) == 0);  // The message alone would take 10 s.
}

TEST_CASE("the service manager hears READY when the agent has joined, and not before") {
  const scratch_folder folder;
  const lifering::base::descriptor manager(::socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0));
  sockaddr_un address{AF_UNIX, {}};
  (folder / "notify").copy(address.sun_path, sizeof address.sun_path - 1);
  REQUIRE(::bind(manager.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0);
  const auto next_state = [&] {
    char text[64] = {};
    eventually([&] { return ::recv(manager.get(), text, sizeof text - 1, 0) > 0; });
    return std::string(text);
  };
  agent first("a", {"127.0.0.1:1"}, {"--no-serve-alone"}, any_port(),
              {"/usr/bin/env", "NOTIFY_SOCKET=" + folder / "notify"});
  CHECK(next_state() == "STATUS=alone");
  agent second("b", {first.address()});
  CHECK(next_state() == "READY=1\nSTATUS=joined");
}

TEST_CASE("a peer's drain, restart and crash each leave a line of JSON in the log") {
  agent first("a", {}, {"--log", "info", "--log-format", "json", "--tolerated-outage", "60000"});
  agent second("b", {first.address()});
  second.wait_for_event("joined", "a");
  first.wait_for_event("joined", "b");
  second.ask("drain");
  CHECK(eventually_logs(first, second.address() + ": draining."));
  second.own().signal(SIGSTOP);
  agent successor("b", {first.address()});
  CHECK(eventually_logs(first, "restarted, and replaces the instance at " + second.address()));
  successor.kill();
  CHECK(eventually_logs(first, successor.address() + ": failed."));
  const auto& log = first.own().errors();
  CHECK(json::parse(log.substr(0, log.find('\n')))["time"].text().ends_with('Z'));
}
