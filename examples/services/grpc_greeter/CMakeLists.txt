lifering_grpc_service(hello_protocol hello.proto)
lifering_program(grpc_greeter SOURCES grpc_greeter.cpp LINKS hello_protocol lifering::grpc lifering::control)
lifering_program(grpc_greet SOURCES grpc_greet.cpp LINKS hello_protocol)
