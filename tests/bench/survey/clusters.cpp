// The calls of a running member, of its messenger, and of a client outside of the cluster.
#include <array>
#include <lifering/cluster/messenger.hpp>
#include <lifering/ring_client.hpp>
#include <semaphore>

#include "members.hpp"

namespace survey {
namespace {

using namespace std::chrono_literals;

void lookups() {
  members group(8, [](lifering::options& options) {
    if (options.name == "member-0") options.control = "127.0.0.1:19000";
  });
  group.start();
  const lifering::cluster& self = group.all[0];
  const auto lookup = [](const char* name, auto call) {
    return job(name, key_count, [call](std::size_t i) { use(call(key(i))); });
  };
  const lifering::ring_snapshot ring = self.ring().keep();
  const job bare = lookup("a ring's owner()", [&](auto& key) { return ring.owner(key); });
  const job owner = lookup("cluster.owner()", [&](auto& key) { return self.owner(key); });
  row(owner, bare);
  row(lookup("cluster.owner() of a service", [&](auto& key) { return self.owner("http", key); }),
      bare);
  row(lookup("cluster.owned_since()", [&](auto& key) { return self.owned_since(key); }), bare);
  row(lookup("cluster.owners(3) as copies", [&](auto& key) { return self.owners(key, 3); }), owner);
  row(lookup("cluster.owners(3) as views",
             [&](auto& key) {
               std::array<lifering::member_view, 3> views;
               return self.owners(key, views);
             }),
      owner);

  const lifering::ring_client outside({.members = {"127.0.0.1:19000"}});
  outside.wait_for_table(30s).or_throw();
  row(lookup("ring_client's owner()",
             [&](auto& key) {
               const auto table = outside.ring();
               return table.owner(key) != nullptr;
             }),
      bare);
}

void messages(bool is_encrypted) {
  std::counting_semaphore<> arrived(0);
  members group(8, [&](lifering::options& options) {
    if (is_encrypted) encrypt(options);
  });
  group.start();
  const std::string how = is_encrypted ? ", encrypted" : "";
  const lifering::messenger ours(group.all[0]);
  lifering::messenger(group.all[1]).on_message([&](const auto&) { arrived.release(); });
  for (lifering::cluster& each : group.all)
    lifering::messenger(each).on_query("q", [](const auto& asked) { use(asked.respond("r")); });

  row({"send()" + with(100, "B") + how, 100,
       [&](std::size_t) {
         ours.send("member-1", std::string(100, 'x')).or_throw();
         use(arrived.try_acquire_for(1s));
       }},
      thread_call());
  row({"query()" + with(8, "members") + how, 10, [&](std::size_t) { use(ours.query({"q"})); }},
      thread_call());
  for (const std::size_t size : {100U, 100'000U, 1'000'000U}) {
    const std::string payload(size, 'x');
    const job copy{"copying it", 10, [&](std::size_t) { use(std::string(payload)); }};
    row({"send_reliably()" + with(size, "B") + how, 10,
         [&](std::size_t) {
           ours.send_reliably("member-1", payload).or_throw();
           arrived.acquire();
         }},
        size > 100'000 ? copy : thread_call());
  }
}

/// The seeds' ports are closed.
job start_with_seeds(std::size_t count) {
  lifering::options options = options_of(0, 19100);
  for (std::size_t i = 0; i < count; ++i)
    options.seeds.push_back("127.0.0.2:" + std::to_string(10000 + i));
  return {"start()" + with(count, "seeds"), 1,
          [options](std::size_t) { lifering::cluster(options).start().or_throw(); }};
}

}  // namespace

void clusters() {
  lookups();
  messages(/*is_encrypted=*/false);
  messages(/*is_encrypted=*/true);
  row(start_with_seeds(4000), start_with_seeds(400));
}

}  // namespace survey
