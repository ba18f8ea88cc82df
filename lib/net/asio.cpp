// Compiles Asio once for the whole library. This copy is private, so the application can have its
// own, of any version.
#include <asio/impl/src.hpp>
