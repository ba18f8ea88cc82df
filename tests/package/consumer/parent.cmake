# Flags, find modules and targets of a parent project, none of which may affect lifering.
string(APPEND CMAKE_CXX_FLAGS " -ffast-math -flto -fno-exceptions -fno-rtti -Wall -Wextra -Weffc++ -Wshadow -Werror")

# Find modules that don't define the usual targets, and an Asio target with flags that lifering can't be built with.
list(PREPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_BINARY_DIR}/modules)
foreach(package Asio cares sodium xxhash Protobuf spdlog)
  file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/modules/Find${package}.cmake "set(${package}_FOUND TRUE)\n")
endforeach()
add_library(Asio::asio INTERFACE IMPORTED GLOBAL)
target_compile_definitions(Asio::asio INTERFACE ASIO_NO_EXCEPTIONS ASIO_SEPARATE_COMPILATION)
target_include_directories(Asio::asio INTERFACE ${ASIO})

# -ffast-math changes results only in optimized code. The rest of the library stays quick to build.
cmake_language(DEFER CALL target_compile_options lifering_compat PRIVATE -O1)
