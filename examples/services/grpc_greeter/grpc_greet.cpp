// A client of grpc_greeter. It knows nothing about lifering.
#include <grpcpp/grpcpp.h>

#include <chrono>
#include <iostream>

#include "hello.grpc.pb.h"

int main(int argc, char** argv) {
  if (argc < 3) {
    std::cerr << "usage: grpc_greet HOST:PORT USER...\n";
    return 2;
  }
  hello::Greeter::Stub greeter(grpc::CreateChannel(argv[1], grpc::InsecureChannelCredentials()));
  for (int i = 2; i < argc; ++i) {
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(20));
    hello::GreetRequest request;
    request.set_user(argv[i]);
    hello::GreetResponse response;
    if (const grpc::Status status = greeter.Greet(&context, request, &response); !status.ok()) {
      std::cerr << "grpc_greet: " << status.error_message() << '\n';
      return 1;
    }
    std::cout << response.greeting() << '\n';
  }
}
