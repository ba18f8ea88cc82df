// The in-memory network of <lifering/testing.hpp>, with an attacker on it: it records all traffic,
// and can replay, divert and forge it.
#pragma once

#include <atomic>
#include <functional>
#include <lifering/cluster/transport.hpp>
#include <lifering/testing.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <vector>

namespace lifering_test {

/// Delivers immediately, on the sender's thread. Thread-safe.
class memory_network : public std::enable_shared_from_this<memory_network> {
 public:
  /// For a member at `at`.
  std::shared_ptr<lifering::transport> make_transport(const lifering::endpoint& at);

  /// All that members have sent so far; what is replayed isn't recorded again.
  struct datagram {
    lifering::endpoint from;
    lifering::endpoint to;
    std::vector<std::uint8_t> bytes;
  };
  struct stream {
    lifering::endpoint from;
    lifering::endpoint to;
    std::vector<std::uint8_t> bytes;  ///< Sent by the side that opened the stream.
    std::vector<std::uint8_t> response;
  };
  std::vector<datagram> datagrams();
  std::vector<stream> streams();

  /// Silently drops all datagrams and new streams to or from that address.
  void cut(const lifering::endpoint& at);

  /// If set before members start, receives every datagram instead of its addressee, and may pass it
  /// on with inject(). Called from several threads concurrently.
  std::function<void(const datagram&)> divert;

  /// While this is set, the side that has opened a stream reads its end instead of the response.
  std::atomic<bool> loses_responses = false;

  /// Puts a datagram on the network as if `from` had sent it.
  void inject(const lifering::endpoint& from, const lifering::endpoint& to,
              std::span<const std::uint8_t> bytes);

  /// Opens a stream as if `from` had done so; returns null if no member is listening.
  std::shared_ptr<lifering::transport_stream> open_stream(const lifering::endpoint& from,
                                                          const lifering::endpoint& to);

 private:
  friend class tapped_transport;
  using listener = lifering::transport::listener;

  std::shared_ptr<lifering::transport> untapped_transport(const lifering::endpoint& at);
  std::shared_ptr<listener> listener_at(const lifering::endpoint& at);
  bool is_cut(const lifering::endpoint& from, const lifering::endpoint& to);

  lifering::testing::network network_;
  std::mutex mutex_;
  std::map<lifering::endpoint, std::weak_ptr<listener>> listeners_;
  std::set<lifering::endpoint> cut_;
  std::vector<datagram> datagrams_;
  std::vector<stream> streams_;
};

}  // namespace lifering_test
