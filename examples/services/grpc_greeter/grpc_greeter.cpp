// A gRPC service in which each user is served by one member. examples/guide/grpc.md explains it.
#include <grpcpp/grpcpp.h>

#include <iostream>
#include <lifering/grpc.hpp>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "hello.grpc.pb.h"

// Stands in for your own check, for example of a client certificate. It must admit the members too.
bool is_authorized(const grpc::ServerContextBase& context) {
  return context.peer().starts_with("ipv4:127.") || context.peer().starts_with("ipv4:10.");
}

grpc::ServerUnaryReactor* finish(grpc::CallbackServerContext* context, const grpc::Status& status) {
  grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
  reactor->Finish(status);
  return reactor;
}

class greeter final : public hello::Greeter::CallbackService {
 public:
  greeter(std::string name, lifering::grpc_router& router)
      : name_(std::move(name)), router_(router) {}

  grpc::ServerUnaryReactor* Greet(grpc::CallbackServerContext* context,
                                  const hello::GreetRequest* request,
                                  hello::GreetResponse* response) override {
    if (!is_authorized(*context))
      return finish(context, {grpc::PERMISSION_DENIED, "only internal clients may call Greet"});
    if (auto* forwarded =
            router_.forward(context, "/hello.Greeter/Greet", request->user(), request, response))
      return forwarded;

    response->set_greeting("Hello " + request->user() + ", this is " + name_);
    return finish(context, grpc::Status::OK);
  }

 private:
  const std::string name_;
  lifering::grpc_router& router_;
};

int main(int argc, char** argv) try {
  if (argc < 4) {
    std::cerr << "usage: grpc_greeter NAME IPV4_ADDRESS SEED...\n";
    return 2;
  }
  const std::string name = argv[1];
  const std::string ip = argv[2];
  const std::vector<std::string> seeds(argv + 3, argv + argc);
  const std::string grpc_address = ip + ":50051";

  // Variables add to these options, such as LIFERING_KEY_FILE.
  lifering::cluster cluster(lifering::options_from_environment({
      .name = name,             // Unique, and stable across restarts.
      .cluster = "greeters",    // The same on all members.
      .bind = ip + ":7946",     // The gossip address, for UDP and TCP.
      .seeds = seeds,           // The gossip addresses of some members.
      .service = grpc_address,  // Where the other members forward calls.
  }));

  lifering::grpc_router router(cluster, grpc::InsecureChannelCredentials());
  greeter service(cluster.name(), router);

  grpc::EnableDefaultHealthCheckService(true);
  grpc::ServerBuilder builder;
  builder.AddListeningPort(grpc_address, grpc::InsecureServerCredentials());
  const auto server = builder.RegisterService(&service).BuildAndStart();
  if (!server) throw std::runtime_error("failed to listen on " + grpc_address);

  return router.run(*server);  // Replaces server->Wait().
} catch (const std::exception& error) {
  std::cerr << "grpc_greeter: " << error.what() << '\n';
  return 2;
}
