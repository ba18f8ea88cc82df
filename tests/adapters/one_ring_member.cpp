// A member for one_ring_test.py. It takes its options from the environment, and keeps its leases in
// the current directory.
//
//     one_ring_member core|all
//
// With `all`, it runs two caches and an ownership group.
#include <lifering/balancer.hpp>
#include <lifering/cache.hpp>
#include <lifering/control.hpp>
#include <lifering/grpc.hpp>
#include <lifering/ownership.hpp>
#include <lifering/ring_client.hpp>
#include <optional>

#include "echo.grpc.pb.h"

namespace {

using namespace std::chrono_literals;

struct components {
  explicit components(lifering::cluster& member) : cluster(member) {}

  std::string holder_of_job(const std::string& key) {
    const lifering::entry found = jobs.enter(key, 1min).or_throw();
    return found.holder ? found.holder->name : cluster.name();
  }

  lifering::cluster& cluster;
  lifering::cache_node caches{cluster};
  lifering::cache users{caches, "users", [](const std::string&) { return "user"; }};
  lifering::cache orders{caches, "orders", [](const std::string&) { return "order"; }};
  lifering::ownership jobs{cluster, lifering::file_lease_store("leases"), {}, {.name = "jobs"}};
};

class service final : public echo::Echo::Service {
 public:
  service(lifering::cluster& cluster, lifering::grpc_router& router,
          const lifering::options& options, bool has_components)
      : cluster_(cluster),
        router_(router),
        client_(
            {.members = {std::string(options.control.text())}, .token = options.control_token}) {
    if (has_components) all_.emplace(cluster);
  }

  /// Goes to the key's owner, and uses the cache and the job there. The request's text is its
  /// cost for the balancer. The response's text names the components that needed another member.
  grpc::Status Write(grpc::ServerContext* call, const echo::Request* request,
                     echo::Response* response) override try {
    const std::string& key = request->key();
    if (auto forwarded = router_.forward(call, "/echo.Echo/Write", key, request, response))
      return *forwarded;
    response->set_member(cluster_.name());
    balancer_.count(key, static_cast<std::uint32_t>(std::stoul(request->text())));
    if (!all_) return grpc::Status::OK;
    const std::uint64_t forwarded_before = all_->caches.stats().forwarded;
    all_->users.get(key).or_throw();
    if (all_->caches.stats().forwarded != forwarded_before)
      response->mutable_text()->append("cache ");
    if (all_->holder_of_job(key) != cluster_.name()) response->mutable_text()->append("ownership");
    return grpc::Status::OK;
  } catch (const std::exception& error) {
    return {grpc::StatusCode::INTERNAL, error.what()};
  }

  /// Responds with the key's owner according to each of this member's components, as NAME=OWNER.
  grpc::Status Read(grpc::ServerContext*, const echo::Request* request,
                    echo::Response* response) override {
    const std::string& key = request->key();
    const auto name_of = [](const auto& owner) { return owner ? std::string(owner->name) : ""; };
    const auto table = client_.ring();
    std::string text = "ranking=";
    for (const lifering::member& each : cluster_.owners(key, 10))
      text += each.name;
    text += " client=" + name_of(table.owner(key));
    text += " users=" + all_.value().users.owner(key).value_or("");
    text += " orders=" + all_->orders.owner(key).value_or("");
    text += " jobs=" + all_->holder_of_job(key);
    response->set_member(name_of(cluster_.owner(key)));
    response->set_text(text);
    return grpc::Status::OK;
  }

 private:
  lifering::cluster& cluster_;
  lifering::grpc_router& router_;
  lifering::ring_client client_;
  lifering::balancer balancer_{cluster_, {.interval = 1s}};
  std::optional<components> all_;
};

}  // namespace

int main(int argc, char** argv) {
  lifering::options options = lifering::options_from_environment();
  lifering::cluster cluster(options);

  lifering::grpc_router router(cluster, grpc::InsecureChannelCredentials(), {.service = "grpc"});
  service calls(cluster, router, options, argc > 1 && std::string_view(argv[1]) == "all");
  grpc::EnableDefaultHealthCheckService(true);
  grpc::ServerBuilder builder;
  builder.AddListeningPort(options.services.at("grpc"), grpc::InsecureServerCredentials());
  const auto server = builder.RegisterService(&calls).BuildAndStart();
  return server ? router.run(*server) : 2;
}
