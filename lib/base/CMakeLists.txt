set(helpers allow_list.cpp check.cpp rng.cpp text.cpp
  system/port.cpp system/replace_file.cpp system/secret_file.cpp system/sockets.cpp)

lifering_layer(base
  SOURCES ${helpers} log.cpp public/endpoint.cpp public/error.cpp public/layout.cpp public/names.cpp
  LINKS lifering::spdlog)

# A shared lifering exports only its public interface. So the libraries beside it (compat, control and cache) each link
# these objects, which hold the part of base that is not public.
lifering_private_objects(lifering_base_helpers ${helpers})
