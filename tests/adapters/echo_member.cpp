// A member for grpc_load_test.py, with the unary methods of echo.proto.
//
//     echo_member router|tls|manual NAME GOSSIP_ADDRESS GRPC_ADDRESS SEED...
//
// `tls` is `router` with mutual TLS, and reads its certificates from the current directory. As a
// control, `manual` forwards calls as the README's request routing describes, without the router.
#include <fstream>
#include <lifering/grpc.hpp>
#include <map>
#include <sstream>

#include "echo.grpc.pb.h"

namespace {

using echo::Request;
using echo::Response;
using grpc::CallbackServerContext;
using grpc::ServerUnaryReactor;

class service final : public echo::Echo::CallbackService {
 public:
  service(lifering::cluster& cluster, lifering::grpc_router* router)
      : cluster_(cluster), router_(router) {}

  ServerUnaryReactor* Write(CallbackServerContext* call, const Request* request,
                            Response* response) override {
    return route(call, "/echo.Echo/Write", request, response,
                 lifering::grpc_retry::if_not_executed);
  }
  ServerUnaryReactor* Read(CallbackServerContext* call, const Request* request,
                           Response* response) override {
    return route(call, "/echo.Echo/Read", request, response, lifering::grpc_retry::if_no_response);
  }

 private:
  ServerUnaryReactor* route(CallbackServerContext* call, const char* method, const Request* request,
                            Response* response, lifering::grpc_retry retry) {
    if (auto* forwarded =
            router_ ? router_->forward(call, method, request->key(), request, response, retry)
                    : forward_manually(call, request, response))
      return forwarded;
    response->set_member(cluster_.name());
    ServerUnaryReactor* const reactor = call->DefaultReactor();
    reactor->Finish(grpc::Status::OK);
    return reactor;
  }

  ServerUnaryReactor* forward_manually(CallbackServerContext* call, const Request* request,
                                       Response* response) {
    const auto owner = cluster_.owner(request->key());
    if (!owner || owner->name == cluster_.name() || call->client_metadata().contains("forwarded"))
      return nullptr;
    const std::shared_ptr context = grpc::ClientContext::FromCallbackServerContext(*call);
    context->AddMetadata("forwarded", "1");
    ServerUnaryReactor* const reactor = call->DefaultReactor();
    echo::Echo::Stub(channel_to(owner->service))
        .async()
        ->Write(context.get(), request, response,
                [context, reactor](const grpc::Status& status) { reactor->Finish(status); });
    return reactor;
  }

  std::shared_ptr<grpc::Channel> channel_to(const std::string& address) {
    const std::lock_guard lock(mutex_);
    auto& channel = channels_[address];
    if (!channel) channel = grpc::CreateChannel(address, grpc::InsecureChannelCredentials());
    return channel;
  }

  lifering::cluster& cluster_;
  lifering::grpc_router* const router_;
  std::mutex mutex_;
  std::map<std::string, std::shared_ptr<grpc::Channel>> channels_;
};

std::string read_file(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  const std::string& mode = arguments.at(0);
  const std::string& grpc_address = arguments.at(3);
  lifering::cluster cluster({.name = arguments.at(1),
                             .cluster = "echo",
                             .bind = arguments.at(2),
                             .seeds = {arguments.begin() + 4, arguments.end()},
                             .service = grpc_address,
                             .level = lifering::log_level::warning});

  auto channel_credentials = grpc::InsecureChannelCredentials();
  auto server_credentials = grpc::InsecureServerCredentials();
  lifering::grpc_options options;
  if (mode == "tls") {
    const std::string authority = read_file("ca.crt");
    const std::string key = read_file("echo.key");
    const std::string certificate = read_file("echo.crt");
    channel_credentials = grpc::SslCredentials({authority, key, certificate});
    grpc::SslServerCredentialsOptions mutual(
        GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY);
    mutual.pem_root_certs = authority;
    mutual.pem_key_cert_pairs = {{key, certificate}};
    server_credentials = grpc::SslServerCredentials(mutual);
    options.channel_arguments.SetSslTargetNameOverride("echo.test");
  }
  lifering::grpc_router router(cluster, channel_credentials, options);
  service calls(cluster, mode == "manual" ? nullptr : &router);

  grpc::EnableDefaultHealthCheckService(true);
  grpc::ServerBuilder builder;
  builder.AddListeningPort(grpc_address, server_credentials).RegisterService(&calls);
  const auto server = builder.BuildAndStart();
  return server ? router.run(*server) : 2;
}
