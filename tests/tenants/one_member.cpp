// One member whose tenants are texts, for data_page_test.py. It responds to each line "read KEY",
// "erase KEY" or "set KEY STATE" with a line. A state must begin with a brace.
//
//     one_member CLUSTER LEASE_DIRECTORY CONNECTION_OR_PATH
#include <iostream>
#include <lifering/tenants.hpp>
#include <lifering/tenants/postgres.hpp>
#include <lifering/tenants/sqlite.hpp>

namespace {

struct document final : lifering::tenant {
  explicit document(std::string_view stored) : text(stored) {
    if (!text.empty() && text[0] != '{') throw std::runtime_error("this is no JSON");
  }
  lifering::result<std::string> change(std::string_view request) override { return text = request; }
  lifering::result<std::string> read(std::string_view) const override { return text; }
  std::string encode() const override { return text; }
  std::string text;
};

}  // namespace

int main(int, char** argv) {
  using namespace lifering;
  cluster member({.name = "a", .cluster = argv[1], .bind = "127.0.0.1:0"});
  tenants documents(member.start(), file_lease_store(argv[2]),
                    argv[3][0] == '/' ? sqlite_state_store(argv[3]) : postgres_state_store(argv[3]),
                    make_tenant<document>, {.lease = std::chrono::seconds(1)});
  const request_options options{.timeout = std::chrono::seconds(1)};
  for (std::string verb, key, rest; std::getline(std::cin >> verb >> key, rest);) {
    if (verb != "read" && verb != "set") {
      std::cout << documents.erase(key, options).message() << std::endl;
      continue;
    }
    const auto done = verb == "read" ? documents.read(key, "", options)
                                     : documents.change(key, rest.substr(1), options);
    std::cout << (done ? *done : done.message()) << std::endl;
  }
}
