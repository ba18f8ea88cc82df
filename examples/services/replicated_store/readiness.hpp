// Keeps the promise that requests to a ready member succeed while at most one zone is down.
#pragma once

#include <future>
#include <lifering/cluster.hpp>
#include <map>
#include <memory>
#include <set>
#include <stdexcept>
#include <string>

#include "peer.hpp"
#include "rosters.hpp"

// Only one thread at a time may use it.
class readiness {
 public:
  readiness(lifering::cluster& cluster, const rosters& own, peer_map& peers)
      : cluster_(cluster), rosters_(own), peers_(peers) {}

  // Throws unless this member may begin to serve. In a change of the roster, the old members wait
  // for all new ones, so a rollout stops at its first member if one is missing.
  void require_voters() {
    std::set<std::string> missing_zones;
    std::string errors;
    for (auto& [name, pending] : ask_all()) {
      const lifering::result<std::string> vote = pending.get();
      if (vote) continue;
      if (is_old(cluster_.name()) && !is_old(name))
        throw std::runtime_error("all new members must be ready first; " + vote.message());
      missing_zones.insert(zone_of(name));
      errors += "; " + vote.message();
    }
    if (missing_zones.size() > 1) throw std::runtime_error("too few zones can vote" + errors);
  }

  // Drains this member while it reaches no second zone. A failed health check would not do: the
  // members of a zone that is cut off would all fail it, and therefore all stay ready.
  void drain_while_cut_off() {
    std::set<std::string> zones;
    for (const auto& [name, each] : peers_) {
      if (each.is_responding()) zones.insert(zone_of(name));
    }
    ask_all();  // For the next call.
    if (zones.size() < 2 && cluster_.self().phase == lifering::member_phase::serving) {
      cluster_.drain();
      has_drained_ = true;
    } else if (zones.size() >= 2 && std::exchange(has_drained_, false)) {
      cluster_.serve();
    }
  }

 private:
  using vote = lifering::result<std::string>;

  // Reads a key that no client can write.
  std::map<std::string, std::future<vote>> ask_all() {
    std::map<std::string, std::future<vote>> votes;
    for (auto& [name, each] : peers_) {
      const auto promised = std::make_shared<std::promise<vote>>();
      votes.emplace(name, promised->get_future());
      each.post("/vote", {{"ids", rosters_.ids()}}, "",
                [promised](const vote& given) { promised->set_value(given); });
    }
    return votes;
  }

  bool is_old(const std::string& name) const { return rosters_.current.find(name) != nullptr; }

  lifering::cluster& cluster_;
  const rosters& rosters_;
  peer_map& peers_;
  bool has_drained_ = false;  // An operator's drain is not ours to undo.
};
