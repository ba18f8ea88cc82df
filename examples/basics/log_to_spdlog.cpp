// Sends lifering's log to the application's own spdlog::logger.
#include <spdlog/logger.h>
#include <spdlog/sinks/stdout_sinks.h>

#include <lifering/cluster.hpp>
#include <lifering/testing.hpp>
#include <memory>
#include <string>
#include <string_view>

lifering::log_sink log_to(std::shared_ptr<spdlog::logger> logger) {
  return [logger](lifering::log_level level, std::string_view line) {
    // spdlog knows the names of lifering's levels: debug, info, warning and error.
    logger->log(spdlog::level::from_str(std::string(to_string(level))), "{}", line);
  };
}

int main() {
  const auto logger = spdlog::stdout_logger_mt("shop");
  logger->set_pattern("[%n] [%l] %v");

  lifering::testing::network network;
  lifering::options options = network.options("a");
  options.level = lifering::log_level::info;
  options.log = log_to(logger);
  lifering::cluster cluster(options);
  cluster.start().or_throw();
  cluster.leave().or_throw();
}
