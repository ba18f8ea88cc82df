# Finds Protobuf by its own CMake package, which knows what else must be linked (Abseil, since Protobuf 22), or by CMake's
# module where it has none, as on Debian. A Protobuf that the parent project has found is used as it is.
#
# Defines the target lifering::protobuf, beside protobuf::protoc.

if(NOT TARGET protobuf::libprotobuf-lite)
  find_package(Protobuf CONFIG QUIET)
endif()
if(NOT TARGET protobuf::libprotobuf-lite)
  find_package(Protobuf MODULE QUIET)
endif()
if(TARGET protobuf::libprotobuf-lite)
  set(LiferingProtobuf_TARGET protobuf::libprotobuf-lite)
endif()

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(LiferingProtobuf REQUIRED_VARS LiferingProtobuf_TARGET)

if(LiferingProtobuf_FOUND AND NOT TARGET lifering::protobuf)
  add_library(lifering::protobuf INTERFACE IMPORTED)
  target_link_libraries(lifering::protobuf INTERFACE protobuf::libprotobuf-lite)
  # The program may have found Protobuf by the module, whose target says nothing of Abseil.
  get_target_property(LiferingProtobuf_LINKS protobuf::libprotobuf-lite INTERFACE_LINK_LIBRARIES)
  if(Protobuf_VERSION VERSION_GREATER_EQUAL 4.22 AND NOT LiferingProtobuf_LINKS MATCHES "absl::")
    find_package(absl CONFIG REQUIRED)
    target_link_libraries(lifering::protobuf INTERFACE absl::check absl::log absl::strings)
  endif()
endif()
