#include <asio/co_spawn.hpp>
#include <asio/io_context.hpp>
#include <asio/use_awaitable.hpp>
#include <chrono>
#include <exception>
#include <iostream>
#include <lifering/asio.hpp>
#include <lifering/cluster.hpp>
#include <string>
#include <vector>

// Stands for your own logger.
void write_log(lifering::log_level level, std::string_view line) {
  std::clog << '[' << level << "] " << line << '\n';
}

lifering::options options_for(const std::string& name) {
  lifering::options options{.name = name, .cluster = "embedding", .bind = "127.0.0.1:0"};
  options.level = lifering::log_level::warning;
  options.log = write_log;
  return options;
}

asio::awaitable<void> run(lifering::cluster& first, lifering::cluster& second) {
  const std::chrono::minutes timeout(1);
  const std::vector<std::string> seeds = {to_string(first.self().address)};

  const auto joined = co_await lifering::async_join(second, seeds, timeout, asio::use_awaitable);
  std::cout << "join: " << (joined ? "ok" : joined.message) << '\n';
  std::cout << "members: " << second.members().size() << '\n';

  const auto left = co_await lifering::async_leave(second, timeout, asio::use_awaitable);
  std::cout << "leave: " << (left ? "ok" : left.message) << '\n';
}

int main() {
  asio::io_context context;
  lifering::cluster first(context, options_for("first"));
  lifering::cluster second(context, options_for("second"));
  first.start();
  second.start();

  asio::co_spawn(context, run(first, second), [&](std::exception_ptr error) {
    if (error) std::rethrow_exception(error);
    first.stop();
    second.stop();
  });
  context.run();  // Returns when both members have stopped.
}
