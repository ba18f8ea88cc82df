// tcp_transport() only selects an implementation: the driver recognizes the object, and combines
// its TCP sockets with a datagram_pool. An implementation behind the public interface would require
// a second thread, and two thread switches for every datagram.
#include <lifering/cluster/transport.hpp>

namespace lifering {
namespace {

class tcp_selector final : public transport {
 public:
  transport_traits traits() const override { return {.name = "TCP", .carries_datagrams = false}; }

  result<endpoint> open(const endpoint&, std::shared_ptr<listener>) override {
    return failure(
        errc::invalid_option,
        "the result of tcp_transport() can only be assigned to options::transport; do not "
        "call open() on it or wrap it in a custom transport");
  }
  void async_connect(const endpoint&, connected done) override {
    done(errc::invalid_option, nullptr);
  }
  void close() override {}
};

}  // namespace

std::shared_ptr<transport> tcp_transport() {
  // This is never destroyed, because a member with static storage duration may outlive it.
  static transport* const selector = new tcp_selector;
  return {std::shared_ptr<void>(), selector};
}

}  // namespace lifering
