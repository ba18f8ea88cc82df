set(helpers allow_list.cpp check.cpp port.cpp replace_file.cpp rng.cpp secret_file.cpp sockets.cpp text.cpp)

lifering_layer(base
  SOURCES ${helpers} endpoint.cpp error.cpp layout.cpp log.cpp names.cpp
  LINKS lifering::spdlog)

# A shared lifering exports only its public interface. So the libraries beside it (compat, control and cache) each link
# these objects, which hold the part of base that is not public.
lifering_private_objects(lifering_base_helpers ${helpers})
