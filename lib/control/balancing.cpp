// POST /balancer/pause and /balancer/resume. A member's lifering::balancer answers these queries
// itself, so that member needs no control address.
#include <string>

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

}  // namespace lifering::control
