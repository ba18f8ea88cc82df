# Finds GNU libmicrohttpd, which comes without a CMake package on most systems.
#
# Defines the target lifering::microhttpd. Set microhttpd_ROOT to look elsewhere first.

find_path(LIFERING_MICROHTTPD_INCLUDE_DIR microhttpd.h HINTS ${microhttpd_ROOT} ENV microhttpd_ROOT PATH_SUFFIXES include)
find_library(LIFERING_MICROHTTPD_LIBRARY microhttpd HINTS ${microhttpd_ROOT} ENV microhttpd_ROOT PATH_SUFFIXES lib)
mark_as_advanced(LIFERING_MICROHTTPD_INCLUDE_DIR LIFERING_MICROHTTPD_LIBRARY)

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(LiferingMicrohttpd REQUIRED_VARS LIFERING_MICROHTTPD_LIBRARY LIFERING_MICROHTTPD_INCLUDE_DIR)

if(LiferingMicrohttpd_FOUND AND NOT TARGET lifering::microhttpd)
  add_library(lifering::microhttpd UNKNOWN IMPORTED)
  set_target_properties(lifering::microhttpd PROPERTIES
    IMPORTED_LOCATION ${LIFERING_MICROHTTPD_LIBRARY}
    INTERFACE_INCLUDE_DIRECTORIES ${LIFERING_MICROHTTPD_INCLUDE_DIR})
endif()
