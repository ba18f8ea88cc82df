# <lifering/testing.hpp>. It is a separate object, so that only programs that use it link it.

lifering_layer(testing SOURCES network.cpp USES base LINKS Threads::Threads)
