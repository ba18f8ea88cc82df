// Sends requests to one member, in order, on one thread and one connection. A member that hangs
// thus delays only its own requests.
#pragma once

#include <httplib.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <lifering/cluster.hpp>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

class peer {
 public:
  static constexpr std::chrono::seconds timeout{2};
  using callback = std::function<void(lifering::result<std::string>)>;

  peer(const lifering::cluster& cluster, std::string name, std::string token)
      : cluster_(cluster), name_(std::move(name)), token_(std::move(token)) {}

  // Whether the member has accepted the latest request that has ended.
  bool is_responding() const { return is_responding_; }

  // Calls `done` with the response's body or with an error, within a few times `timeout`. The
  // request must be safe to repeat.
  void post(const std::string& path, const httplib::Params& query, std::string body,
            callback done) {
    // The path has the member's name, because its address may since belong to another member.
    std::string target = httplib::append_query_params('/' + name_ + path, query);
    const std::lock_guard lock(mutex_);
    queue_.push_back({std::move(target), std::move(body), std::move(done), clock::now() + timeout});
    has_work_.notify_one();
  }

 private:
  using clock = std::chrono::steady_clock;

  struct request {
    std::string target;
    std::string body;
    callback done;
    clock::time_point deadline;
  };

  void run(const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    while (has_work_.wait(lock, stop, [this] { return !queue_.empty(); })) {
      const request next = std::move(queue_.front());
      queue_.pop_front();
      lock.unlock();
      lifering::result<std::string> response = send(next);
      is_responding_ = static_cast<bool>(response);
      next.done(std::move(response));
      lock.lock();
    }
  }

  lifering::result<std::string> send(const request& next) {
    const lifering::member_list members = cluster_.members();
    const lifering::member* const member = members.find(name_);
    if (member == nullptr) return fail("it is down");
    if (address_ != member->service) connect(member->service);
    // The member may have closed the connection just as we reused it, so there is a second attempt.
    for (int attempt = 0; attempt < 2 && clock::now() < next.deadline; ++attempt) {
      const auto response = client_->Post(next.target, next.body, "application/octet-stream");
      if (response && response->status == 200) return response->body;
      if (response) return fail(response->status == 404 ? "its address is wrong" : response->body);
    }
    return fail("it doesn't respond");
  }

  void connect(const std::string& address) {
    address_ = address;
    const std::size_t colon = address.rfind(':');
    const std::size_t brackets = address.starts_with('[') ? 1 : 0;
    client_.emplace(address.substr(brackets, colon - 2 * brackets),
                    std::atoi(address.c_str() + colon + 1));
    client_->set_default_headers({{"Authorization", "Bearer " + token_}});
    client_->set_keep_alive(true);
    client_->set_tcp_nodelay(true);
    client_->set_connection_timeout(timeout);
    client_->set_read_timeout(timeout);
    client_->set_write_timeout(timeout);
  }

  lifering::failure fail(const std::string& reason) const {
    return lifering::failure(lifering::errc::unreachable, name_ + ": " + reason);
  }

  const lifering::cluster& cluster_;
  const std::string name_;
  const std::string token_;
  std::atomic<bool> is_responding_ = false;
  std::optional<std::string> address_;
  std::optional<httplib::Client> client_;
  std::mutex mutex_;
  std::condition_variable_any has_work_;
  std::deque<request> queue_;
  std::jthread thread_{std::bind_front(&peer::run, this)};
};

// All members of the rosters, including this one, by name.
using peer_map = std::map<std::string, peer>;
