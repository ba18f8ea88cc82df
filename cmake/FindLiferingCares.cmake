# Finds c-ares, which comes without a CMake package on Debian.
#
# Defines the target lifering::cares. Set cares_ROOT to look elsewhere first.

find_path(LIFERING_CARES_INCLUDE_DIR ares.h HINTS ${cares_ROOT} ENV cares_ROOT PATH_SUFFIXES include)
find_library(LIFERING_CARES_LIBRARY cares HINTS ${cares_ROOT} ENV cares_ROOT PATH_SUFFIXES lib)
mark_as_advanced(LIFERING_CARES_INCLUDE_DIR LIFERING_CARES_LIBRARY)

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(LiferingCares REQUIRED_VARS LIFERING_CARES_LIBRARY LIFERING_CARES_INCLUDE_DIR)

if(LiferingCares_FOUND AND NOT TARGET lifering::cares)
  add_library(lifering::cares UNKNOWN IMPORTED)
  set_target_properties(lifering::cares PROPERTIES
    IMPORTED_LOCATION ${LIFERING_CARES_LIBRARY}
    INTERFACE_INCLUDE_DIRECTORIES ${LIFERING_CARES_INCLUDE_DIR})
endif()
