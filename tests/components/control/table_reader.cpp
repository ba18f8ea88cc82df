// Prints the members of one ring table, for remote_test.py: table_reader ADDRESS TOKEN CA_FILE
#include <cstdio>
#include <exception>
#include <lifering/ring_client.hpp>
#include <span>

int main(int count, char** words) try {
  const std::span arguments(words, static_cast<std::size_t>(count));
  const lifering::ring_client client(
      {.members = {arguments[1]}, .token = arguments[2], .ca_file = arguments[3]});
  while (!client.wait_for_table(std::chrono::milliseconds(10)))
    client.last_error().or_throw();
  const lifering::table_view table = client.ring();
  for (const lifering::table_member& each : table.members())
    std::puts(each.name.c_str());
} catch (const std::exception& error) {
  std::puts(error.what());
  return 1;
}
