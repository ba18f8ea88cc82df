// Uses a lease store that needs a server, on behalf of servers_test.py.
//
//     store_client STORE          STORE is as tests/support/members/named_store.hpp reads it
//
// It reads one command a line, and responds to each with a line that is "ok" or an error message.
//     check    runs the conformance test; may print "freeze" or "thaw" and wait for a line
//     write    creates a record, with a timeout of one second
//     count    prints the number of records that `write` has created
//     enter    enters a key on a long-lived member, and prints the fencing token
//     hold     makes one member hold a key and leave, and another member take it over
//     share    lets a member join an idle one, whose record has only a hash of its shards
//
// These commands make one call. "-" stands for the empty version.
//     list     get KEY...     put KEY VERSION VALUE     erase KEY VERSION
// Their timeout is a minute, or as many seconds as the variable CALL_TIMEOUT specifies.
//
// The command `code` prints the text of the error code of the last `write` or of these calls.
//
// It replaces the system's resolver, also for libpq and libcurl, so that there are these names:
//     hung.test      gets no response
//     unknown.test   doesn't exist
//     slow.test      is 127.0.0.1, after 1.5 s
//     late.test      is 127.0.0.1, and the lookup puts this program's steady clock forward an hour
//     twins.test     is 127.0.0.1 and 127.0.0.2
#include <dlfcn.h>
#include <netdb.h>

#include <algorithm>
#include <atomic>
#include <ctime>
#include <iostream>
#include <lifering/ownership/testing.hpp>
#include <lifering/testing.hpp>
#include <optional>
#include <sstream>
#include <stdexcept>
#include <thread>

#include "support/members/named_store.hpp"

namespace {

using namespace std::chrono_literals;

std::atomic<int> skipped_seconds{0};  ///< How far the steady clock has been put forward.

std::string hold(const std::string& address) {
  std::uint64_t last_token = 0;
  for (const char* name : {"a", "b"}) {
    lifering::testing::network network;
    lifering::cluster member(network.options(name));
    member.serve();
    lifering::ownership keys(member, lifering_test::named_store(address), {}, {.lease = 2s});
    const std::uint64_t token = keys.enter("key", 120s).or_throw().guard->fencing_token();
    if (token <= std::exchange(last_token, token)) return "the fencing token did not increase";
    member.leave(120s).or_throw();
  }
  return "ok";
}

std::string share(const std::string& address) {
  const auto store = lifering_test::named_store(address);
  const auto await_abbreviated = [&](int count) {
    const auto is_abbreviated = [](const lifering::lease_record& each) {
      return each.value.size() < 200 && each.value.find(" claims=#") != std::string::npos;
    };
    for (int attempt = 0; attempt < 600; ++attempt) {
      const auto records = store->list("shop-ownership-0665bc0a", 60s).or_throw();
      if (std::ranges::count_if(records, is_abbreviated) == count) return;
      std::this_thread::sleep_for(200ms);
    }
    throw std::runtime_error("the records of idle members are not abbreviated");
  };
  lifering::testing::network network;
  const auto options_of = [&](const char* name) {
    lifering::options options = network.options(name);
    options.cluster = "shop";
    return options;
  };
  lifering::cluster a(options_of("a"));
  a.serve();
  lifering::ownership at_a(a, lifering_test::named_store(address), {}, {.lease = 2s});
  await_abbreviated(1);
  lifering::cluster b(options_of("b"));
  b.serve();
  lifering::ownership at_b(b, lifering_test::named_store(address), {}, {.lease = 2s});
  await_abbreviated(2);
  const auto holds = [](lifering::ownership& keys, char key) {
    return static_cast<bool>(keys.enter({&key, 1}, 120s).or_throw().guard);
  };
  for (char key = 'a'; key <= 'z'; ++key) {
    if (holds(at_a, key) == holds(at_b, key)) return "a key doesn't have exactly one holder";
  }
  a.leave(120s).or_throw();
  await_abbreviated(1);
  b.leave(120s).or_throw();
  return "ok";
}

struct lasting_member {
  explicit lasting_member(const std::string& address) {
    member.serve();
    keys.emplace(member, lifering_test::named_store(address), lifering::ownership_handlers{},
                 lifering::ownership_options{.lease = 2s});
  }

  lifering::testing::network network;
  lifering::cluster member{network.options("lasting")};
  std::optional<lifering::ownership> keys;
};

/// Makes one call of the store, whose arguments are the rest of the line. Returns its outcome.
lifering::result<std::string> call(lifering::lease_store& store, const std::string& command) {
  std::string text;
  std::getline(std::cin, text);
  std::istringstream line(std::exchange(text, {}));
  std::vector<std::string> words;
  for (std::string each; line >> each;)
    words.push_back(each == "-" ? "" : each);
  const std::chrono::seconds timeout(std::stoi(lifering_test::variable("CALL_TIMEOUT", "60")));
  if (command == "put") {
    const auto written = store.write("test", {words.at(0), words.at(1), words.at(2)}, timeout);
    if (!written) return lifering::failure(written);
    return written->value_or("rejected");
  }
  if (command == "erase") {
    const auto erased = store.erase("test", words.at(0), words.at(1), timeout);
    if (!erased) return lifering::failure(erased);
    return *erased ? "erased" : "rejected";
  }
  const auto found =
      command == "get" ? store.get("test", words, timeout) : store.list("test", timeout);
  if (!found) return lifering::failure(found);
  for (const lifering::lease_record& each : *found)
    text += '(' + each.key + ',' + each.version + ',' + each.value + ')';
  return text;
}

void freeze(bool is_frozen) {
  std::string done;
  std::cout << (is_frozen ? "freeze" : "thaw") << std::endl;
  std::cin >> done;
}

}  // namespace

extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  static const auto original =
      reinterpret_cast<int (*)(clockid_t, timespec*)>(::dlsym(RTLD_NEXT, "clock_gettime"));
  const int status = original(clock, time);
  if (clock == CLOCK_MONOTONIC) time->tv_sec += skipped_seconds;
  return status;
}

extern "C" int getaddrinfo(const char* host, const char* port, const addrinfo* hints,
                           addrinfo** found) {
  const auto original = reinterpret_cast<decltype(&getaddrinfo)>(::dlsym(RTLD_NEXT, "getaddrinfo"));
  const std::string_view name = host != nullptr ? host : "";
  if (!name.ends_with(".test") || (hints != nullptr && (hints->ai_flags & AI_NUMERICHOST) != 0))
    return original(host, port, hints, found);
  if (name == "unknown.test") return EAI_NONAME;
  if (name == "hung.test") std::this_thread::sleep_for(1h);
  if (name == "slow.test") std::this_thread::sleep_for(1500ms);
  if (name == "late.test") skipped_seconds += 3600;
  const int status = original("127.0.0.1", port, hints, found);
  if (status != 0 || name != "twins.test") return status;
  return original("127.0.0.2", port, hints, &(*found)->ai_next);
}

int main(int argc, char** argv) try {
  const std::string address = argc == 2 ? argv[1] : "";
  const auto store = lifering_test::named_store(address);
  std::optional<lasting_member> lasting;
  std::error_code code;
  for (std::string command; std::cin >> command; std::cout << std::endl) {
    if (command == "hold") {
      std::cout << hold(address);
    } else if (command == "share") {
      std::cout << share(address);
    } else if (command == "write") {
      const auto now = std::chrono::steady_clock::now().time_since_epoch().count();
      const auto written = store->write("test", {std::to_string(now), "", "value"}, 1s);
      std::cout << (written && !*written ? "rejected" : to_string(written));
      code = written.error();
    } else if (command == "code") {
      std::cout << code.message();
    } else if (command == "list" || command == "get" || command == "put" || command == "erase") {
      const auto outcome = call(*store, command);
      std::cout << (outcome ? *outcome : outcome.message());
      code = outcome.error();
    } else if (command == "count") {
      const auto all = store->list("test", 1s);
      std::cout << (all ? std::to_string(all->size()) : all.message());
    } else if (command == "enter") {
      if (!lasting) lasting.emplace(address);
      std::cout << lasting->keys->enter("key", 120s).or_throw().guard->fencing_token();
    } else {
      const auto faults = lifering::testing::check_lease_store(
          [&] { return lifering_test::named_store(address); }, freeze);
      for (const std::string& fault : faults)
        std::cout << fault << "; ";
      if (faults.empty()) std::cout << "ok";
    }
  }
} catch (const std::exception& error) {
  std::cout << error.what() << std::endl;
  return 1;
}
