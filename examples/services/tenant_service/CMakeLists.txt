find_program(LIFERING_GRPC_PYTHON_PLUGIN grpc_python_plugin)
mark_as_advanced(LIFERING_GRPC_PYTHON_PLUGIN)
if(NOT LIFERING_GRPC_PYTHON_PLUGIN)
  message(STATUS "Skipping example tenant_service: requires grpc_python_plugin")
  return()
endif()

set(out ${CMAKE_CURRENT_BINARY_DIR})
lifering_grpc_service(tenant_service_protocol tenant.proto
  --python_out=${out} --grpc_python_out=${out} --plugin=protoc-gen-grpc_python=${LIFERING_GRPC_PYTHON_PLUGIN})
configure_file(client.py client.py COPYONLY)

lifering_program(tenant_service SOURCES tenant_service.cpp
  LINKS tenant_service_protocol lifering::grpc lifering::control lifering::postgres PostgreSQL::PostgreSQL)
target_include_directories(tenant_service PRIVATE ..)
