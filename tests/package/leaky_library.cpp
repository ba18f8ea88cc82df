// A shared library with every fault that check_symbols.sh and check_private_asio.sh look for.

namespace lifering::swim {
void leak() {}
}  // namespace lifering::swim

void stray_leak() {}

namespace asio {
void leak() {}
}  // namespace asio

namespace asio_leak {
void leak() {}
}  // namespace asio_leak

extern "C" void asio_thread_leak() {}
