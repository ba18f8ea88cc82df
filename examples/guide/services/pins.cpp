#include <iostream>
#include <lifering/routing.hpp>
#include <lifering/testing.hpp>
#include <string>

int main() {
  lifering::testing::network network;
  const auto options = [&](const std::string& name, const std::string& role) {
    auto made = network.options(name);
    made.services = {{role, name + ":8080"}};
    made.protocol.tolerated_outage = std::chrono::minutes(1);  // For slow test machines.
    return made;
  };
  auto large_options = options("large", "web");
  large_options.pins = {{"acme"}};  // Options are applied again at every start.
  large_options.dedicated = true;

  lifering::cluster web(options("web", "web")), history(options("history", "history"));
  lifering::cluster large(large_options);
  for (auto* member : {&web, &history, &large})
    member->start();
  if (!lifering::testing::eventually([&] { return web.ring().size() == 3; })) return 1;

  std::cout << "acme belongs to " << web.owner("acme")->name << '\n';

  // Any member can pin a key to any other while the cluster runs.
  const lifering::routing routing(web);
  routing.pin("globex", "large").or_throw();
  web.agreed().or_throw();
  for (const auto& pin : lifering::routing(history).pins())
    std::cout << pin << '\n';

  // A named ring has only the members that offer the service, and pins of its own.
  const auto keeper = lifering::routing(web, "history").owner("acme");
  std::cout << "acme's history is at " << keeper->services.at("history") << '\n';

  large.leave().or_throw();
  std::cout << "after the leave, large owns acme: " << std::boolalpha
            << web.ring().owns("large", "acme") << '\n';
}
