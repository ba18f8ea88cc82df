// How far the members' rings differ, integrated over time.
//
// The real ring is built for every distinct set of members that a watched member publishes, and
// shared among all that hold the same set. At any moment the disagreement is the share of keys on
// which two members drawn at random name different owners; a second in which all pairs differ on
// all keys counts one second.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "sim/world/cluster.hpp"
#include "sim/world/observer.hpp"

namespace lifering::sim {

class disagreement final : public observer {
 public:
  /// Up to this many members, evenly spread, are watched.
  static constexpr std::size_t max_watched = 32;
  /// The number of hashes whose owners are compared.
  static constexpr std::size_t sample_hashes = 256;
  static constexpr duration resolution = std::chrono::milliseconds{10};

  explicit disagreement(cluster& of);

  /// The disagreement in seconds, summed since the start of the run.
  double integral() const;
  double at_present() const noexcept { return present_; }
  std::uint64_t rings_built() const noexcept { return built_; }

  void on_started(member_id which) override { update_ring(which); }
  void on_stopped(member_id which) override;
  void on_published(member_id at) override { update_ring(at); }

 private:
  struct shared_ring {
    std::uint64_t fingerprint = 0;
    std::array<std::uint16_t, sample_hashes> owners{};
  };
  using ring_pointer = std::shared_ptr<const shared_ring>;

  void update_ring(member_id at);
  ring_pointer ring_of(member_id at);
  void measure_soon();
  void measure();

  cluster& cluster_;
  std::vector<member_id> watched_;
  // The index into watched_, by member_id; max_watched for the others.
  std::vector<std::size_t> place_of_;
  // The rings of the watched members; null while a member doesn't run.
  std::vector<ring_pointer> rings_;
  std::vector<std::uint64_t> seen_;
  std::map<std::uint64_t, ring_pointer> known_;
  std::map<std::uint64_t, std::uint64_t> by_fingerprint_;
  std::uint64_t built_ = 0;
  double present_ = 0;
  double total_ = 0;
  time_point since_{world_begin};
  bool due_ = false;
};

}  // namespace lifering::sim
