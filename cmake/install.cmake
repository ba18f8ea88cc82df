# What `cmake --install` copies: the library, its headers, a CMake package and a pkg-config file. The installed tree may
# be moved as a whole.
include(CMakePackageConfigHelpers)

set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME library)
set(package_dir ${CMAKE_INSTALL_LIBDIR}/cmake/lifering)
set(pkgconfig_dir ${CMAKE_INSTALL_LIBDIR}/pkgconfig)

install(TARGETS lifering EXPORT liferingTargets FILE_SET HEADERS)
install(EXPORT liferingTargets NAMESPACE lifering:: DESTINATION ${package_dir})

set(LIFERING_LIBRARY_SUFFIX ${CMAKE_STATIC_LIBRARY_SUFFIX})
if(BUILD_SHARED_LIBS)
  set(LIFERING_LIBRARY_SUFFIX ${CMAKE_SHARED_LIBRARY_SUFFIX}.${PROJECT_VERSION})
endif()
configure_package_config_file(cmake/liferingConfig.cmake.in liferingConfig.cmake
  INSTALL_DESTINATION ${package_dir} NO_SET_AND_CHECK_MACRO)
write_basic_package_version_file(liferingConfigVersion.cmake COMPATIBILITY SameMinorVersion)
install(FILES
  ${PROJECT_BINARY_DIR}/liferingConfig.cmake
  ${PROJECT_BINARY_DIR}/liferingConfigVersion.cmake
  cmake/FindLiferingAsio.cmake
  cmake/FindLiferingCares.cmake
  cmake/FindLiferingMicrohttpd.cmake
  cmake/FindLiferingProtobuf.cmake
  cmake/FindLiferingSodium.cmake
  DESTINATION ${package_dir})

# The pkg-config file finds its prefix from its own place. The folders in it are relative to that, unless the builder
# gave absolute ones, which cmake_path(APPEND) then leaves as they are. A static library passes on what it uses inside.
cmake_path(RELATIVE_PATH CMAKE_INSTALL_PREFIX
  BASE_DIRECTORY ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig OUTPUT_VARIABLE LIFERING_PC_PREFIX)
cmake_path(APPEND LIFERING_PC_LIBDIR "\${prefix}" ${CMAKE_INSTALL_LIBDIR})
cmake_path(APPEND LIFERING_PC_INCLUDEDIR "\${prefix}" ${CMAKE_INSTALL_INCLUDEDIR})
if(BUILD_SHARED_LIBS)
  set(LIFERING_PC_CFLAGS " -DLIFERING_SHARED")
else()
  set(LIFERING_PC_REQUIRES "libcares libsodium protobuf-lite spdlog")
  set(LIFERING_PC_CONTROL_LIBS " -lmicrohttpd")
  set(LIFERING_PC_KUBERNETES_LIBS " -lcurl")
  set(LIFERING_PC_POSTGRES_LIBS " -lpq")
endif()
configure_file(cmake/lifering.pc.in lifering.pc @ONLY)
install(FILES ${PROJECT_BINARY_DIR}/lifering.pc DESTINATION ${pkgconfig_dir})

# The libraries beside the core are installed if they have been built, and can be packaged apart.
foreach(name balancer cache compat control kubernetes ownership postgres)
  if(TARGET lifering-${name})
    install(TARGETS lifering-${name} EXPORT lifering-${name}Targets OPTIONAL FILE_SET HEADERS)
    install(EXPORT lifering-${name}Targets NAMESPACE lifering:: DESTINATION ${package_dir})
    configure_file(cmake/lifering-${name}.pc.in lifering-${name}.pc @ONLY)
    install(FILES ${PROJECT_BINARY_DIR}/lifering-${name}.pc DESTINATION ${pkgconfig_dir})
  endif()
endforeach()
