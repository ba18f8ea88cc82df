// POST /balancer/pause and /balancer/resume, and the balancers' part of GET /status. A member's
// lifering::balancer answers these queries itself, so that member needs no control address.
#include <map>
#include <string>
#include <vector>

#include "base/text.hpp"
#include "control/routes.hpp"

namespace lifering::control {

response post_balancer_order(context& on, const request& asked) {
  cluster& asker = on.cluster;
  const std::string order = asked.path.substr(asked.path.rfind('/') + 1);
  accept_only(asked, {});
  const auto replies =
      messenger(asker).query({topic::balancer, order}, query_timeout(asker)).or_throw();
  if (replies.answers.empty() && replies.silent.empty())
    throw http_error(409, "no member has a lifering::balancer");
  json answer{{"members", replies.answers.size()}, {"silent", replies.silent}};
  if (replies.silent.empty()) return reply(answer);
  answer["error"] = std::to_string(replies.answers.size()) + " members have obeyed, but " +
                    base::name_list(replies.silent) +
                    " did not answer; a balancer also learns the order from its peers";
  return reply(answer, 503);
}

std::vector<std::string> describe_balancers(cluster& asker, std::vector<std::string> members) {
  if (members.empty()) return {};
  const auto replies =
      messenger(asker).query({topic::balancer, "status", std::move(members)}, query_timeout(asker));
  std::map<std::string, std::vector<std::string>> names_by_phrase;
  for (const auto& [name, phrase] : replies.value.answers)
    if (!phrase.empty()) names_by_phrase[phrase].push_back(name);
  std::vector<std::string> sentences;
  for (const auto& [phrase, names] : names_by_phrase)
    sentences.push_back("The balancer of " + base::name_list(names) + ' ' + phrase + '.');
  return sentences;
}

}  // namespace lifering::control
