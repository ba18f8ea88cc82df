// Reads and writes. Each succeeds once two of a key's three replicas have responded, so a read
// always meets a replica of the last acknowledged write.
#pragma once

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <vector>

#include "peer.hpp"
#include "rosters.hpp"

// Each function is thread-safe, and throws if it gets no quorum.
class quorum {
 public:
  quorum(const rosters& own, peer_map& peers) : rosters_(own), peers_(peers) {}

  std::optional<std::string> read(const std::string& key) {
    const std::string latest = ask(key, "");
    return latest.empty() ? std::nullopt : std::optional(latest.substr(version_digits));
  }

  // After an error, the write may still take effect.
  void write(const std::string& key, const std::string& value) {
    const std::chrono::nanoseconds now = std::chrono::system_clock::now().time_since_epoch();
    const std::string record = record_of(now.count(), value);
    const std::string latest = ask(key, record);
    // An earlier write has a greater version if its member's clock is ahead of ours.
    if (latest != record)
      ask(key, record_of(std::stoll(latest.substr(0, version_digits)) + 1, value));
  }

 private:
  static constexpr std::size_t version_digits = 19;

  // A request doesn't wait for its slowest replica, so this outlives it.
  struct tally {
    std::mutex mutex;
    std::condition_variable changed;
    std::vector<std::string> records;
    std::vector<std::string> errors;
  };

  static std::string record_of(std::int64_t version, const std::string& value) {
    const std::string digits = std::to_string(version);
    return std::string(version_digits - digits.size(), '0') + digits + value;
  }

  // Sends a record, which is empty for a read, and returns the latest one that the replicas have.
  std::string ask(const std::string& key, const std::string& record) {
    const std::string latest = ask_in(rosters_.current, key, record);
    if (!rosters_.are_changing()) return latest;
    return std::max(latest, ask_in(rosters_.next, key, record));
  }

  std::string ask_in(const lifering::ring_table& roster, const std::string& key,
                     const std::string& record) {
    const auto votes = std::make_shared<tally>();
    const auto count = [votes](lifering::result<std::string> vote) {
      const std::lock_guard lock(votes->mutex);
      vote ? votes->records.push_back(*vote) : votes->errors.push_back(vote.message());
      votes->changed.notify_one();
    };
    // A replica that is down has no substitute.
    for (const lifering::ring_node* replica : roster.owners(key, 3))
      peers_.at(replica->name)
          .post("/vote", {{"key", key}, {"ids", rosters_.ids()}}, record, count);

    std::unique_lock lock(votes->mutex);
    votes->changed.wait(lock,
                        [&] { return votes->records.size() >= 2 || votes->errors.size() >= 2; });
    if (votes->records.size() >= 2) return std::ranges::max(votes->records);
    throw std::runtime_error("no quorum; " + votes->errors[0] + "; " + votes->errors[1]);
  }

  const rosters& rosters_;
  peer_map& peers_;
};
