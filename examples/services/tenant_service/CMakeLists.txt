# gRPC is looked up with pkg-config, because Debian's CMake package stops the configuration if a plugin is missing.
if(PkgConfig_FOUND)
  pkg_check_modules(lifering_grpc QUIET IMPORTED_TARGET grpc++ protobuf libpq)
endif()
find_program(LIFERING_GRPC_CPP_PLUGIN grpc_cpp_plugin)
find_program(LIFERING_GRPC_PYTHON_PLUGIN grpc_python_plugin)
mark_as_advanced(LIFERING_GRPC_CPP_PLUGIN LIFERING_GRPC_PYTHON_PLUGIN)
if(NOT lifering_grpc_FOUND OR NOT LIFERING_GRPC_CPP_PLUGIN OR NOT LIFERING_GRPC_PYTHON_PLUGIN)
  message(STATUS "Skipping example tenant_service: requires pkg-config, gRPC with its protoc plugins, and libpq")
  return()
endif()

set(out ${CMAKE_CURRENT_BINARY_DIR})
add_custom_command(
  OUTPUT tenant.pb.cc tenant.pb.h tenant.grpc.pb.cc tenant.grpc.pb.h tenant_pb2.py tenant_pb2_grpc.py
  COMMAND protobuf::protoc --proto_path=${CMAKE_CURRENT_SOURCE_DIR} tenant.proto
    --cpp_out=${out} --grpc_cpp_out=${out} --plugin=protoc-gen-grpc_cpp=${LIFERING_GRPC_CPP_PLUGIN}
    --python_out=${out} --grpc_python_out=${out} --plugin=protoc-gen-grpc_python=${LIFERING_GRPC_PYTHON_PLUGIN}
  DEPENDS tenant.proto)
configure_file(client.py client.py COPYONLY)

# The generated code is a library of its own, so that our warnings don't apply to it.
add_library(tenant_service_protocol OBJECT ${out}/tenant.pb.cc ${out}/tenant.grpc.pb.cc)
target_compile_features(tenant_service_protocol PUBLIC cxx_std_20)
target_include_directories(tenant_service_protocol SYSTEM PUBLIC ${out})
target_link_libraries(tenant_service_protocol PUBLIC PkgConfig::lifering_grpc)

lifering_program(tenant_service SOURCES tenant_service.cpp LINKS tenant_service_protocol lifering::control lifering::postgres)
target_include_directories(tenant_service PRIVATE ..)
