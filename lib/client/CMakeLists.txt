# Implements <lifering/ring_client.hpp>, in a separate object file, so that only programs that use it link it.

lifering_layer(client SOURCES http.cpp ring_client.cpp table.cpp USES base ring net LINKS Threads::Threads)
