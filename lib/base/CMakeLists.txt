set(helpers allow_list.cpp check.cpp replace_file.cpp rng.cpp secret_file.cpp sockets.cpp text.cpp)

lifering_layer(base
  SOURCES ${helpers} endpoint.cpp error.cpp layout.cpp log.cpp names.cpp
  LINKS lifering::spdlog)

# A shared lifering exports only its public interface. So the libraries beside it (compat, control and cache) each link
# these objects, which hold the part of base that is not public.
if(BUILD_SHARED_LIBS)
  add_library(lifering_base_helpers OBJECT ${helpers})
  target_link_libraries(lifering_base_helpers PRIVATE lifering_usage lifering_development)
  set_target_properties(lifering_base_helpers PROPERTIES
    CXX_VISIBILITY_PRESET hidden
    VISIBILITY_INLINES_HIDDEN ON
    POSITION_INDEPENDENT_CODE ON)
endif()
