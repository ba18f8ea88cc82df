// Decides whether the router has room for a request, so that neither a hung member nor a busy key
// can occupy all connections.
#pragma once

#include <cstddef>
#include <map>
#include <string>

namespace lifering::http_detail {

/// A request is admitted while its destination and its key together have fewer requests than there
/// are free places. One destination thus gets half of the places, two get a third each, and some
/// always remain for others. See Choudhury and Hahne, "Dynamic Queue Length Thresholds for
/// Shared-Memory Packet Switches" (1998).
class admission {
  using count_map = std::map<std::string, std::size_t>;

 public:
  /// The place of one admitted request.
  class place {
   public:
    place(admission& owner, const std::string& destination, const std::string& key)
        : owner_(owner),
          destination_(add(owner.by_destination_, destination)),
          key_(add(owner.by_key_, key)) {
      ++owner_.requests_;
    }
    ~place() {
      --owner_.requests_;
      remove(owner_.by_destination_, destination_);
      remove(owner_.by_key_, key_);
    }
    place(const place&) = delete;
    place& operator=(const place&) = delete;

   private:
    admission& owner_;
    const count_map::iterator destination_;
    const count_map::iterator key_;
  };

  explicit admission(std::size_t max_connections) noexcept : max_connections_(max_connections) {}

  std::size_t max_connections() const noexcept { return max_connections_; }

  /// Peers have more places than clients. The last eighth of the connections remains for requests
  /// that are yet to be read, so that two full routers reject each other instead of waiting.
  bool has_room(const std::string& destination, const std::string& key, bool is_from_peer) const {
    const std::size_t places = is_from_peer ? max_connections_ * 7 / 8 : clients_share();
    if (3 * requests_ < places) return true;
    return requests_ + count(by_destination_, destination) + count(by_key_, key) < places;
  }

  /// Whether a connection may stay open after its response, while this many are open.
  bool may_keep_alive(std::size_t connections) const noexcept {
    return connections <= clients_share();
  }

 private:
  std::size_t clients_share() const noexcept { return max_connections_ * 3 / 4; }

  static std::size_t count(const count_map& counts, const std::string& name) {
    const auto found = counts.find(name);
    return found == counts.end() ? 0 : found->second;
  }
  static count_map::iterator add(count_map& counts, const std::string& name) {
    const auto entry = counts.try_emplace(name, 0).first;
    ++entry->second;
    return entry;
  }
  static void remove(count_map& counts, count_map::iterator entry) noexcept {
    if (--entry->second == 0) counts.erase(entry);
  }

  const std::size_t max_connections_;
  std::size_t requests_ = 0;
  count_map by_destination_;
  count_map by_key_;
};

}  // namespace lifering::http_detail
