#include "tenants/links.hpp"

#include <algorithm>
#include <future>
#include <lifering/cluster/monitor.hpp>
#include <map>
#include <unordered_set>
#include <vector>

#include "base/bytes.hpp"
#include "base/system/clock_and_seed.hpp"
#include "base/text.hpp"
#include "base/threads/mutex.hpp"
#include "base/threads/thread.hpp"
#include "net/stream_port.hpp"

namespace lifering::tenants_detail {
namespace {

using namespace std::chrono_literals;

constexpr int default_port_offset = 2000;
constexpr std::size_t length_size = 4;
/// The largest frame on a connection that is not authenticated yet.
constexpr std::size_t first_frame_max = 512;
/// The limit for accepted connections. A further one evicts the one that was quiet for longest.
constexpr std::size_t accepted_max = 4096;
/// Each connection may buffer this many bytes in each direction. More has to fit into the limit for
/// all connections, which is `shared_bytes_min` plus a few of the largest messages.
constexpr std::size_t own_bytes_max = 64 << 10;
constexpr std::size_t shared_bytes_min = 64 << 20;

constexpr base::duration check_interval = 1s;
/// For how long a peer may leave what we have sent unconfirmed.
constexpr base::duration silence_max = 3s;
/// A dialer closes a connection that has brought nothing for this long, and its peer does so after
/// twice the time.
constexpr base::duration idle_max = 60s;
/// For how long a peer may leave our replies unread.
constexpr base::duration write_time_max = 20s;
/// For this long after a connection has failed, requests for its address fail at once.
constexpr base::duration redial_pause = 50ms;
/// For how long stop() waits for the last writes.
constexpr base::duration linger_max = 500ms;

std::span<std::uint8_t> as_bytes(std::string& text) {
  return {reinterpret_cast<std::uint8_t*>(text.data()), text.size()};
}

}  // namespace

class links::driver {
 public:
  /// A request for `address`, or else a reply for the connection `number`.
  struct outgoing {
    std::string address;
    std::uint64_t number;
    std::string message;
  };

  driver(cluster& members, const tenants_options& options, listener& events)
      : events_(events),
        shared_bytes_max_(shared_bytes_min + 4 * std::max(options.request_max, options.state_max)),
        mask_(monitor(members).settings().transport ? base::signal_mask::of_this_thread()
                                                    : base::signal_mask::of_library()),
        port_(io_, monitor(members).settings(),
              net::stream_port::bind_address(options.bind, monitor(members).settings(),
                                             monitor(members).local_address(), default_port_offset),
              "tenants_options::bind, whose default is the gossip port plus 2000",
              {std::bind_front(&driver::on_accepted, this),
               [this](const std::string& warning) { events_.on_port_trouble(warning); },
               [this](std::error_code error) {
                 events_.on_port_trouble("can't accept connections from other members: " +
                                         error.message());
               }}),
        address_(port_.advertised(options.advertise, members.self().address)) {}

  const std::string& address() const { return address_; }

  void start() {
    net::io::post(port_.strand(), [this] {
      port_.start();
      check_links();
    });
    thread_ = base::start_thread("lifering-links", mask_, [this] { io_.run(); });
  }

  void flush() {
    if (!thread_.joinable()) return;
    const auto reached = std::make_shared<std::promise<void>>();
    net::io::post(port_.strand(), [reached] { reached->set_value(); });
    reached->get_future().wait();
  }

  void stop() {
    if (base::unique_lock lock(mutex_); std::exchange(is_stopped_, true)) return;
    net::io::post(port_.strand(), [this] { close_port_by(base::boot_time() + linger_max); });
    until_stop_.reset();
    thread_.joinable() ? thread_.join() : void(io_.run());
  }

  /// The messages of one moment share a wakeup of the thread, and a write.
  void add(outgoing added) {
    base::unique_lock lock(mutex_);
    if (is_stopped_) return;
    outbox_.push_back(std::move(added));
    if (outbox_.size() == 1) net::io::post(port_.strand(), [this] { empty_outbox(); });
  }

 private:
  /// One connection with its buffers.
  struct link final : net::connection_user, std::enable_shared_from_this<link> {
    link(driver& parent, std::unique_ptr<net::connection> made, link_id number, std::string dialed)
        : owner(parent), stream(std::move(made)), id(number), address(std::move(dialed)) {}

    bool is_dialed() const { return !address.empty(); }
    std::size_t unsent() const { return output.size() + in_flight.size(); }

    void connected(std::error_code error) override {
      if (is_closed) return;
      if (error) return owner.close(*this, error.message());
      is_connected = true;
      awaited_since = base::boot_time();
      read();
      write();
    }

    void read() {
      if (filled == 0 && input.size() > own_bytes_max) input = std::string();
      input.resize(std::max(input.size(), filled + read_size));
      stream->read_some(as_bytes(input).subspan(filled), shared_from_this());
    }

    void read_completed(std::error_code error, std::size_t size) override {
      if (is_closed) return;
      if (error) return owner.close(*this, "the connection was closed");
      if (size >= read_size && is_authenticated)
        read_size = std::min(4 * read_size, own_bytes_max / 2);
      filled += size;
      heard_at = base::boot_time();
      awaited_since = base::never;
      owes_receipt = !is_dialed();
      if (owner.take_frames(*this)) read();
    }

    void add_frame(std::string_view message) {
      base::append_big_endian(output, message.size(), length_size);
      output += message;
    }

    void write() {
      if (output.empty() || !in_flight.empty() || !is_connected || is_closed) return;
      const std::size_t taken = stream->try_write(as_bytes(output));
      if (taken == output.size()) return recycle(output);
      std::swap(output, in_flight);
      writing_since = base::boot_time();
      stream->write(as_bytes(in_flight).subspan(taken), shared_from_this());
    }

    void write_completed(std::error_code error, std::size_t) override {
      recycle(in_flight);
      writing_since = base::never;
      error ? owner.close(*this, "the connection was closed") : write();
    }

    static void recycle(std::string& buffer) {
      buffer.clear();
      if (buffer.capacity() > own_bytes_max) buffer.shrink_to_fit();
    }

    driver& owner;
    const std::unique_ptr<net::connection> stream;
    const link_id id;
    const std::string address;  ///< Where we have dialed. Empty if we have accepted.
    bool is_connected = !is_dialed();
    bool is_authenticated = false;  ///< It has brought an authentic message.
    bool is_closed = false;
    bool owes_receipt = false;  ///< We have read bytes that we have yet to confirm.
    const base::time_point began = base::boot_time();
    base::time_point heard_at = began;
    base::time_point awaited_since = base::never;  ///< When we sent the first unconfirmed request.
    base::time_point writing_since = base::never;
    std::unordered_set<std::uint64_t> unanswered;  ///< The numbers of our requests.

    std::string input;
    std::size_t filled = 0;  ///< The bytes of `input` that have arrived.
    std::size_t read_size = 256;
    std::string output;
    std::string in_flight;  ///< The bytes of the asynchronous write in progress.
  };
  using link_ptr = std::shared_ptr<link>;

  /// The connections to an address that have failed since its last reply.
  struct failures {
    base::time_point first{};
    base::time_point last{};
    std::string reason{};
  };

  void on_accepted(std::unique_ptr<net::connection> accepted, const endpoint&) {
    std::vector<link*> strangers;
    for (const auto& [id, each] : accepted_) {
      if (!each->is_authenticated) strangers.push_back(each.get());
    }
    if (std::ssize(strangers) >= net::stream_port::unauthenticated_max) close(*strangers[0], "");
    if (accepted_.size() >= accepted_max) {
      const auto heard_at = [](const auto& each) { return each.second->heard_at; };
      close(*std::ranges::min_element(accepted_, {}, heard_at)->second, "");
    }
    const auto made = std::make_shared<link>(*this, std::move(accepted), ++last_id_, "");
    accepted_.emplace(made->id, made);
    made->read();
  }

  /// Passes the complete frames to the listener. Returns whether to go on reading.
  bool take_frames(link& from) {
    std::string_view rest(from.input.data(), from.filled);
    while (rest.size() >= length_size) {
      const auto size =
          static_cast<std::size_t>(base::read_big_endian(rest.substr(0, length_size)));
      if (size > first_frame_max && !from.is_authenticated) return refuse(from, "");
      if (size > rest.size() - length_size) break;
      const std::string_view frame = rest.substr(length_size, size);
      rest.remove_prefix(length_size + size);
      if (!frame.empty() && !take_message(from, frame)) return refuse(from, frame);
    }
    if (rest.size() != from.filled) std::ranges::copy(rest, from.input.begin());
    from.filled = rest.size();
    if (from.filled <= own_bytes_max / 2 || buffered_bytes() <= shared_bytes_max_) return true;
    close(from, "its reply is too large for our buffers");
    return false;
  }

  bool take_message(link& from, std::string_view message) {
    if (!from.is_dialed()) return from.is_authenticated = events_.on_request(from.id, message);
    const std::optional<std::uint64_t> number = events_.on_reply(from.address, message);
    if (!number) return false;
    from.unanswered.erase(*number);
    if (!std::exchange(from.is_authenticated, true)) failures_.erase(from.address);
    return true;
  }

  /// Gives up a connection that has brought junk, and returns false.
  bool refuse(link& from, std::string_view junk) {
    if (from.is_dialed()) {
      close(from,
            junk.empty() ? "it speaks another protocol" : base::escaped(junk.substr(0, 200), ""));
    } else if (junk.empty()) {
      close(from, "");
    } else {
      // Closing now could discard the explanation. The connection counts as unauthenticated, so it
      // is closed soon.
      from.add_frame(bad_message_text);
      from.write();
    }
    return false;
  }

  void empty_outbox() {
    base::unique_lock lock(mutex_);
    const std::vector<outgoing> messages = std::exchange(outbox_, {});
    lock.unlock();
    std::vector<link_ptr> used;
    for (const outgoing& each : messages) {
      const link_ptr to =
          each.address.empty() ? find_accepted(each.number) : find_or_dial(each.address);
      // A message that finds no room is lost like any other, and its caller asks again.
      const std::size_t size = each.message.size();
      if (to &&
          (to->unsent() + size <= own_bytes_max || buffered_bytes() + size <= shared_bytes_max_)) {
        to->add_frame(each.message);
        if (std::ranges::count(used, to) == 0) used.push_back(to);
        if (!to->is_dialed()) continue;
        to->unanswered.insert(each.number);
        if (to->awaited_since == base::never) to->awaited_since = base::boot_time();
      } else if (!each.address.empty()) {
        events_.on_failure(each.address, each.number,
                           to ? "too many bytes wait to be sent" : failures_[each.address].reason);
      }
    }
    for (const link_ptr& each : used)
      each->write();
  }

  link_ptr find_accepted(link_id id) const {
    const auto found = accepted_.find(id);
    return found == accepted_.end() ? nullptr : found->second;
  }

  link_ptr find_or_dial(const std::string& address) {
    if (const auto found = dialed_.find(address); found != dialed_.end()) return found->second;
    const auto failed = failures_.find(address);
    if (failed != failures_.end() && base::boot_time() < failed->second.last + redial_pause)
      return nullptr;
    std::error_code error;
    auto stream = port_.make_connection(address, error);
    if (!stream) {
      note_failure(address, error.message());
      return nullptr;
    }
    const auto made = std::make_shared<link>(*this, std::move(stream), 0, address);
    dialed_.emplace(address, made);
    made->add_frame(events_.first_message());
    made->stream->connect(made);
    return made;
  }

  void note_failure(const std::string& address, const std::string& reason) {
    const base::time_point now = base::boot_time();
    failures& so_far = failures_.try_emplace(address, failures{now}).first->second;
    so_far.last = now;
    so_far.reason = reason;
    if (now >= so_far.first + silence_max) events_.on_unreachable(address, reason);
  }

  std::vector<link_ptr> all_links() const {
    std::vector<link_ptr> all;
    for (const auto& [address, each] : dialed_)
      all.push_back(each);
    for (const auto& [id, each] : accepted_)
      all.push_back(each);
    return all;
  }

  std::size_t buffered_bytes() const {
    std::size_t bytes = 0;
    for (const link_ptr& each : all_links())
      bytes += each->filled + each->unsent();
    return bytes;
  }

  /// Sends the receipts, and closes the connections whose time is over. That is judged by the time
  /// of the previous check, because an answer may have arrived while our own thread was delayed.
  void check_links() {
    const base::time_point before = std::exchange(checked_at_, base::boot_time());
    for (const link_ptr& each : all_links()) {
      const bool is_stranger = !each->is_dialed() && !each->is_authenticated;
      const bool is_silent = each->is_connected
                                 ? before - silence_max >= each->awaited_since
                                 : before >= each->began + net::stream_port::connect_timeout;
      if (is_silent || before >= each->heard_at + (each->is_dialed() ? 1 : 2) * idle_max ||
          (!each->is_dialed() && before - write_time_max >= each->writing_since) ||
          (is_stranger && before >= each->began + net::stream_port::authentication_timeout)) {
        close(*each, "it doesn't answer; it is frozen, cut off, or behind a firewall");
      } else if (std::exchange(each->owes_receipt, false) && !is_stranger && each->unsent() == 0) {
        each->add_frame({});
        each->write();
      }
    }
    std::erase_if(failures_,
                  [&](const auto& each) { return before >= each.second.last + idle_max; });
    timer_.expires_after(check_interval);
    port_.pending().wait(timer_, [this] {
      if (!is_closing_) check_links();
    });
  }

  void close(link& ending, const std::string& reason) {
    if (std::exchange(ending.is_closed, true)) return;
    const link_ptr kept = ending.shared_from_this();
    ending.stream->close();
    if (!ending.is_dialed()) return void(accepted_.erase(ending.id));
    dialed_.erase(ending.address);
    if (ending.unanswered.empty() || is_closing_) return;
    note_failure(ending.address, reason);
    for (const std::uint64_t number : ending.unanswered)
      events_.on_failure(ending.address, number, reason);
  }

  void close_port_by(base::time_point deadline) {
    is_closing_ = true;
    timer_.expires_after(1ms);
    const auto is_writing = [](const auto& each) { return each.second->unsent() != 0; };
    if (base::boot_time() < deadline && std::ranges::any_of(accepted_, is_writing))
      return port_.pending().wait(timer_, [this, deadline] { close_port_by(deadline); });
    for (const link_ptr& each : all_links())
      close(*each, "");
    port_.close();
  }

  listener& events_;
  const std::size_t shared_bytes_max_;
  const base::signal_mask mask_;
  asio::io_context io_{1};
  asio::executor_work_guard<asio::io_context::executor_type> until_stop_{io_.get_executor()};
  net::stream_port port_;
  const std::string address_;

  // Only the thread uses these.
  net::io::timer timer_{port_.strand()};
  base::time_point checked_at_ = base::boot_time();
  std::map<std::string, link_ptr> dialed_;    ///< By address.
  std::map<link_id, link_ptr> accepted_;      ///< The oldest first.
  std::map<std::string, failures> failures_;  ///< By address.
  link_id last_id_ = 0;
  bool is_closing_ = false;

  base::mutex mutex_;
  std::vector<outgoing> outbox_ LIFERING_GUARDED_BY(mutex_);
  bool is_stopped_ LIFERING_GUARDED_BY(mutex_) = false;
  std::jthread thread_;
};

links::links(cluster& members, const tenants_options& options, listener& events)
    : driver_(std::make_unique<driver>(members, options, events)) {}

links::~links() {
  stop();
}

const std::string& links::address() const {
  return driver_->address();
}

void links::start() {
  driver_->start();
}

void links::flush() {
  driver_->flush();
}

void links::stop() {
  driver_->stop();
}

void links::send(const std::string& address, std::uint64_t number, std::string message) {
  driver_->add({address, number, std::move(message)});
}

void links::reply(link_id to, std::string message) {
  driver_->add({"", to, std::move(message)});
}

}  // namespace lifering::tenants_detail
