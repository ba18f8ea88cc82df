// Uses the state store for PostgreSQL on behalf of postgres_test.py.
//
//     state_client CONNECTION            runs the conformance test, and prints its findings
//     state_client CONNECTION KEY...     saves these keys in one call, and prints 1 or 0 for each
//     state_client CONNECTION --sweep    calls remove_expired() 20 times
#include <iostream>
#include <lifering/tenants/postgres.hpp>
#include <lifering/tenants/testing.hpp>

int main(int argc, char** argv) try {
  const auto connect = [&] { return lifering::postgres_state_store(argv[1]); };
  if (argc == 2) {
    for (const std::string& fault : lifering::testing::check_state_store(connect))
      std::cout << fault << '\n';
    return 0;
  }
  const auto store = connect();
  const std::chrono::seconds timeout(3);
  if (argv[2] == std::string_view("--sweep")) {
    for (int i = 0; i < 20; ++i)
      store->remove_expired(std::chrono::seconds(60)).or_throw();
    return 0;
  }
  std::vector<lifering::state_write> writes;
  for (int i = 2; i < argc; ++i) {
    const lifering::state_query query{argv[i]};
    const std::int64_t version = store->load("test", {&query, 1}, timeout).or_throw().at(0).version;
    writes.push_back({argv[i], version, version + 1, "bytes"});
  }
  for (const bool was_made : store->save("test", writes, timeout).or_throw())
    std::cout << was_made;
} catch (const std::exception& error) {
  std::cout << error.what();
}
