// The part of survey.py that is written in C++.
//
//     bench_survey PART                          Prints the rows of the library's calls.
//     bench_survey router SERVER [share]         Runs a member with an HTTP router.
#include <lifering/http.hpp>
#include <map>

#include "timing.hpp"

namespace {

int run_router(const std::string& server, bool shares_connections) {
  lifering::cluster cluster(lifering::options_from_environment());
  const lifering::http_router router(
      cluster, {.server = server,
                .workers = lifering::http_options::event_loop,
                .key = [](const auto& request) { return request.header("X-Tenant"); },
                .writes_share_connections = shares_connections});
  return cluster.run();
}

}  // namespace

int main(int argc, char** argv) try {
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.at(0) == "router") return run_router(words.at(1), words.size() > 2);
  const std::map<std::string, void (*)()> parts{{"rings", survey::rings},
                                                {"clusters", survey::clusters},
                                                {"state", survey::state},
                                                {"caches", survey::caches},
                                                {"grpc", survey::grpc_calls}};
  parts.at(words[0])();
} catch (const std::exception& error) {
  std::cerr << "bench_survey: " << error.what() << '\n';
  return 2;
}
