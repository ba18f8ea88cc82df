# <lifering/ring_client.hpp>. It is an object of its own, so that only programs that use it link it.

lifering_layer(client SOURCES http.cpp ring_client.cpp table.cpp USES base ring net LINKS Threads::Threads)
