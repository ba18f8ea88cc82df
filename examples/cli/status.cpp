// lifering status: how the cluster is, as one member sees it.
#include "cli.hpp"

namespace cli {

int run_status(const invocation& call) {
  const auto view = call.member.get("/members");
  const auto self = view.value("self", "");
  auto problems = json::array();
  if (view.at("standing") != "joined")
    problems.push_back(self + " is " + view.value("standing", ""));
  std::size_t alive = 0;
  for (const auto& each : view.at("members")) {
    const auto name = each.value("name", "");
    if (each.at("state") == "alive") ++alive;
    if (each.at("state") == "failed") problems.push_back(name + " has failed");
    if (each.at("state") == "suspect") problems.push_back(name + " does not answer");
    if (each.at("ring") == "other") problems.push_back(name + " has another ring");
  }
  const bool well = problems.empty();
  print(call, {{"self", self}, {"well", well}, {"alive", alive}, {"problems", problems}},
        well ? "All " + std::to_string(alive) + " members are alive." : joined(problems) + '.');
  return well ? 0 : exit_try_again;
}

}  // namespace cli
