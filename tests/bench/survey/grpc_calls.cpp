// The gRPC router, on two encrypted members.
#include <lifering/grpc.hpp>
#include <lifering/handoff_map/grpc.hpp>

#include "hello.grpc.pb.h"
#include "members.hpp"

namespace survey {
namespace {

/// Routes a call by the first word of its text, and serves it without the router if that is empty.
/// A call that ends with "!" changes an object of its size.
class greeter final : public hello::Greeter::CallbackService {
 public:
  explicit greeter(lifering::cluster& member)
      : router_(member, grpc::InsecureChannelCredentials()),
        texts_(member, {.name = "texts"}, text_functions()),
        server_(grpc::ServerBuilder()
                    .AddListeningPort(member.self().service, grpc::InsecureServerCredentials())
                    .RegisterService(this)
                    .BuildAndStart()) {}

  grpc::ServerUnaryReactor* Greet(grpc::CallbackServerContext* context,
                                  const hello::GreetRequest* request,
                                  hello::GreetResponse* response) override {
    const auto key = request->user().substr(0, request->user().find(' '));
    if (request->user().ends_with('!')) {
      return lifering::grpc_dispatch(router_, texts_, context, "/hello.Greeter/Greet", key, request,
                                     response, [request](auto& held) {
                                       std::string& text = held.get_or_emplace();
                                       text.resize(request->user().size());
                                       ++text[0];
                                       return grpc::Status::OK;
                                     });
    }
    if (!key.empty()) {
      if (auto* sent = router_.forward(context, "/hello.Greeter/Greet", key, request, response))
        return sent;
    }
    grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
    reactor->Finish(grpc::Status::OK);
    return reactor;
  }

 private:
  lifering::grpc_router router_;
  lifering::handoff_map<std::string> texts_;
  std::unique_ptr<grpc::Server> server_;
};

}  // namespace

void grpc_calls() {
  members group(2, encrypt);
  const greeter first(group.all[0]);
  const greeter second(group.all[1]);
  group.start();
  const auto stub = hello::Greeter::NewStub(
      grpc::CreateChannel(group.all[0].self().service, grpc::InsecureChannelCredentials()));
  const auto key_of = [&](const lifering::cluster& owner) {
    return *std::ranges::find_if(keys, [&](const std::string& each) { return owner.owns(each); });
  };
  for (const std::size_t size : {100U, 1'000'000U}) {
    const auto call = [&](const std::string& name, const std::string& key, const char* end = "") {
      hello::GreetRequest request;
      request.set_user(key + std::string(size, ' ') + end);
      return job(name, size > 100 ? 20 : 300, [&stub, request](std::size_t) {
        grpc::ClientContext context;
        hello::GreetResponse response;
        const grpc::Status status = stub->Greet(&context, request, &response);
        if (!status.ok()) throw std::runtime_error(status.error_message());
      });
    };
    const job direct = call("a call without the router", "");
    row(call("gRPC call on the owner" + with(size, "B"), key_of(group.all[0])), direct);
    row(call("gRPC call, forwarded" + with(size, "B"), key_of(group.all[1])), direct);
    row(call("grpc_dispatch() with a backup" + with(size, "B"), key_of(group.all[0]), "!"), direct);
  }
}

}  // namespace survey
