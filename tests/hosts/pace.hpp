// The rate and duration of a flood, and batched sending at that rate.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace lifering_test {

/// The flooder's command-line arguments.
struct flood_plan {
  std::string kind;
  double rate = 0;  ///< Packets a second, or connections.
  double seconds = 0;
  std::vector<sockaddr_in> targets;
};

/// Spreads packets evenly over time, and counts those that the system accepted. Ends early if the
/// parent process closes standard input.
class pace {
 public:
  static constexpr std::size_t batch = 64;

  explicit pace(const flood_plan& of) : rate_(of.rate), seconds_(of.seconds) {}

  /// How many packets may be sent now, up to a batch. Sleeps until enough are due, and returns 0 at
  /// the end. Reports progress ten times a second.
  std::size_t allowance();

  /// Prints what was sent so far, in what time, as one JSON object.
  void report() const;

  /// Failed sends use up the allowance too, so that a full buffer causes no later burst.
  void spend(std::size_t tried, std::size_t sent) {
    spent_ += tried;
    sent_ += sent;
  }
  double elapsed() const { return std::chrono::duration<double>(clock::now() - begin_).count(); }
  std::size_t sent() const { return sent_; }

 private:
  using clock = std::chrono::steady_clock;

  double rate_;
  double seconds_;
  clock::time_point begin_ = clock::now();
  double next_report_ = 0;
  std::size_t spent_ = 0;
  std::size_t sent_ = 0;
};

/// Sends batches until the time is over. `fill` writes the packet with the given number, and
/// returns its destination.
template <class Fill>
void send_at(int socket, pace& pace, Fill fill) {
  std::vector<std::vector<std::uint8_t>> packets(pace::batch);
  std::array<sockaddr_in, pace::batch> to{};
  std::array<iovec, pace::batch> buffers{};
  std::array<mmsghdr, pace::batch> headers{};
  for (std::size_t number = 0;;) {
    const std::size_t count = pace.allowance();
    if (count == 0) return;
    for (std::size_t i = 0; i < count; ++i, ++number) {
      packets[i].clear();
      to[i] = fill(number, packets[i]);
      buffers[i] = {packets[i].data(), packets[i].size()};
      headers[i].msg_hdr = {};
      headers[i].msg_hdr.msg_name = &to[i];
      headers[i].msg_hdr.msg_namelen = sizeof to[i];
      headers[i].msg_hdr.msg_iov = &buffers[i];
      headers[i].msg_hdr.msg_iovlen = 1;
    }
    const int sent = ::sendmmsg(socket, headers.data(), static_cast<unsigned>(count), 0);
    pace.spend(count, sent > 0 ? static_cast<std::size_t>(sent) : 0);
  }
}

}  // namespace lifering_test
