lifering_layer(base
  SOURCES check.cpp endpoint.cpp error.cpp layout.cpp log.cpp names.cpp replace_file.cpp rng.cpp secret_file.cpp text.cpp
  LINKS spdlog::spdlog)
