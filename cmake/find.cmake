# Finds the libraries that lifering links, for its own build and for the users of an installed copy.
#
# A target that the project has made already is always taken first, because a program can have only one copy of each
# library. Each function defines an imported target if it succeeds, and nothing otherwise.
cmake_policy(VERSION 4.4)

# lifering_take_target(<name> <target>...): makes lifering::<name> stand for the first of these targets that exists.
function(lifering_take_target name)
  foreach(target IN LISTS ARGN)
    if(TARGET ${target} AND NOT TARGET lifering::${name})
      add_library(lifering::${name} INTERFACE IMPORTED)
      set_target_properties(lifering::${name} PROPERTIES INTERFACE_LINK_LIBRARIES ${target} LIFERING_TAKEN ON)
    endif()
  endforeach()
endfunction()

# lifering_find_package(<target> <argument of find_package>...): finds the package unless its target exists.
function(lifering_find_package target)
  set(CMAKE_MODULE_PATH "")  # The project's own find modules may define other targets than the usual ones.
  if(NOT TARGET ${target})
    find_package(${ARGN} QUIET)
  endif()
endfunction()

# lifering_find_c_library(<name> <header> <target>...)
#
# Defines lifering::<name> for the library lib<name>, which most systems install without a CMake package. The targets
# are the names that it has in its own build and in package managers. <name>_ROOT names one more place to look.
function(lifering_find_c_library name header)
  lifering_take_target(${name} ${ARGN})
  if(TARGET lifering::${name})
    return()
  endif()
  string(TOUPPER LIFERING_${name} found)
  find_path(${found}_INCLUDE_DIR ${header} HINTS ${${name}_ROOT} ENV ${name}_ROOT PATH_SUFFIXES include)
  find_library(${found}_LIBRARY ${name} HINTS ${${name}_ROOT} ENV ${name}_ROOT PATH_SUFFIXES lib lib64)
  mark_as_advanced(${found}_INCLUDE_DIR ${found}_LIBRARY)
  if(${found}_INCLUDE_DIR AND ${found}_LIBRARY)
    add_library(lifering::${name} UNKNOWN IMPORTED)
    set_target_properties(lifering::${name} PROPERTIES
      IMPORTED_LOCATION ${${found}_LIBRARY}
      INTERFACE_INCLUDE_DIRECTORIES ${${found}_INCLUDE_DIR})
  endif()
endfunction()

# Defines lifering::protobuf. Protobuf's own CMake package comes first, since it knows what else must be linked (Abseil,
# from Protobuf 22 on). Debian has none, so CMake's module comes second.
function(lifering_find_protobuf)
  set(CMAKE_MODULE_PATH "")
  if(TARGET lifering::protobuf)
    return()
  endif()
  # The full library contains the lite one, which is all that we need. A program that has the full one must not get both.
  lifering_take_target(protobuf protobuf::libprotobuf libprotobuf protobuf::libprotobuf-lite libprotobuf-lite)
  foreach(mode CONFIG MODULE)
    if(NOT TARGET lifering::protobuf)
      find_package(Protobuf ${mode} QUIET)
      if(Protobuf_FOUND AND NOT Protobuf_VERSION VERSION_LESS 3.12)
        lifering_take_target(protobuf protobuf::libprotobuf-lite protobuf::libprotobuf)
      endif()
    endif()
  endforeach()

  # The module's targets do not include Abseil.
  if(TARGET lifering::protobuf AND Protobuf_VERSION VERSION_GREATER_EQUAL 4.22)
    get_target_property(taken lifering::protobuf INTERFACE_LINK_LIBRARIES)
    get_target_property(links ${taken} INTERFACE_LINK_LIBRARIES)
    if(NOT links MATCHES "absl::")
      lifering_find_package(absl::check absl CONFIG)
      target_link_libraries(lifering::protobuf INTERFACE absl::check absl::log absl::strings)
    endif()
  endif()
endfunction()

# lifering_protobuf_version(<out>)
#
# The major and minor version of lifering::protobuf, such as 3.21, or nothing if its headers don't exist yet. The version is read from
# the headers, because Protobuf's own package and CMake's module number the same release differently, and a parent project sets neither.
function(lifering_protobuf_version out)
  set(${out} "" PARENT_SCOPE)
  get_target_property(links lifering::protobuf INTERFACE_LINK_LIBRARIES)
  list(GET links 0 library)
  get_target_property(includes ${library} INTERFACE_INCLUDE_DIRECTORIES)
  string(REGEX MATCHALL "/[^;>]*" directories "${includes}")  # They may be inside generator expressions.
  foreach(directory IN LISTS directories)
    if(EXISTS "${directory}/google/protobuf/stubs/common.h")
      file(STRINGS "${directory}/google/protobuf/stubs/common.h" line REGEX "^#define GOOGLE_PROTOBUF_VERSION [0-9]+")
      if(line MATCHES "([0-9]+)")
        math(EXPR major "${CMAKE_MATCH_1} / 1000000")
        math(EXPR minor "${CMAKE_MATCH_1} / 1000 % 1000")
        set(${out} ${major}.${minor} PARENT_SCOPE)
      endif()
      return()
    endif()
  endforeach()
endfunction()

# lifering_find_links(<missing>)
#
# Finds what the core links, and what only some components do. Appends the names of what the core lacks to the list <missing>.
function(lifering_find_links missing_list)
  lifering_find_package(Threads::Threads Threads)
  lifering_find_c_library(cares ares.h c-ares::cares c-ares::cares_static c-ares::cares_shared c-ares)
  lifering_find_c_library(sodium sodium.h
    libsodium::libsodium libsodium::sodium sodium::sodium Sodium::Sodium unofficial-sodium::sodium sodium libsodium)
  lifering_find_protobuf()
  lifering_take_target(spdlog spdlog::spdlog spdlog::spdlog_header_only spdlog)
  lifering_find_package(lifering::spdlog spdlog 1.9)
  lifering_take_target(spdlog spdlog::spdlog)

  lifering_find_c_library(microhttpd microhttpd.h libmicrohttpd::libmicrohttpd microhttpd)
  lifering_find_package(CURL::libcurl CURL 7.66)
  lifering_find_package(PostgreSQL::PostgreSQL PostgreSQL 14)

  set(names ${${missing_list}})
  foreach(name cares protobuf sodium spdlog)
    if(NOT TARGET lifering::${name})
      list(APPEND names ${name})
    endif()
  endforeach()
  set(${missing_list} "${names}" PARENT_SCOPE)
endfunction()

# lifering_describe_missing(<text> <name>...): the message that lists what is missing, and explains how to install it.
function(lifering_describe_missing text)
  #            for the reader           for apt-get        for dnf
  set(asio     "Asio 1.18 or later"     libasio-dev        asio-devel)
  set(cares    "c-ares"                 libc-ares-dev      c-ares-devel)
  set(catch2   "Catch2"                 catch2             catch-devel)
  set(protobuf "Protobuf 3.12 or later" libprotobuf-dev    "protobuf-devel protobuf-lite-devel")
  set(protoc   "protoc"                 protobuf-compiler  protobuf-compiler)
  set(sodium   "libsodium"              libsodium-dev      libsodium-devel)
  set(spdlog   "spdlog 1.9 or later"    libspdlog-dev      spdlog-devel)
  set(titles "")
  set(apt "")
  set(dnf "")
  foreach(name IN LISTS ARGN)
    list(POP_FRONT ${name} title apt_packages dnf_packages)
    list(APPEND titles "${title}")
    string(APPEND apt " ${apt_packages}")
    string(APPEND dnf " ${dnf_packages}")
  endforeach()
  list(JOIN titles ", " titles)
  set(${text} "Could not find required dependencies of lifering: ${titles}. Install them with one of these commands:
  sudo apt-get install${apt}
  sudo dnf install${dnf}
Alternatively, add their install prefixes to CMAKE_PREFIX_PATH, or add them to your project before lifering." PARENT_SCOPE)
endfunction()
