lifering_program(lifering-ring
  SOURCES arguments.cpp bench.cpp keys.cpp main.cpp names.cpp nodes.cpp owner.cpp plot.cpp report.cpp slot.cpp text.cpp
  LINKS $<TARGET_NAME_IF_EXISTS:lifering::compat>)
