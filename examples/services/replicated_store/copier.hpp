// Copies records between members: after a restart, onto a new disk, and for a new roster.
#pragma once

#include <future>
#include <iomanip>
#include <lifering/cluster.hpp>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>

#include "peer.hpp"
#include "replica.hpp"
#include "rosters.hpp"

// Each function is thread-safe, and throws if it fails.
class copier {
 public:
  copier(const lifering::cluster& cluster, const rosters& own, replica& disk, peer_map& peers)
      : cluster_(cluster), rosters_(own), disk_(disk), peers_(peers) {}

  // Fetches the writes that this member has missed.
  void catch_up() {
    const bool is_new = !disk_.has_data();
    const bool has_sync_begun = fetch_all(/*required=*/"");
    for (const lifering::member& each : cluster_.members()) {
      // It would otherwise become part of a second, empty store.
      if (is_new && !each.metadata.empty() && !rosters_.overlap(each.metadata))
        throw std::runtime_error(each.name + " has another roster; set ROSTER and NEXT_ROSTER");
    }
    if (is_new && has_sync_begun) {
      copy_for_next_roster();
    } else if (is_new) {
      disk_.mark_complete_for(id_of(rosters_.current));
    }
  }

  // POST /sync: fetches this member's keys of the next roster, and deletes those of no roster.
  void sync() {
    for (const lifering::member& each : cluster_.members()) {
      // A member's metadata has the ids of its rosters. Copying requires that all write to the next
      // roster, and deleting that none still reads from an earlier one.
      if (each.metadata != rosters_.ids() && !each.weight.owns_nothing())
        throw std::runtime_error(each.name +
                                 " has another ROSTER or NEXT_ROSTER; finish that step first");
    }
    copy_for_next_roster();
    for (auto page = disk_.page_after(""); !page.empty(); page = disk_.page_after(page.back()[0])) {
      for (const database::row& row : page) {
        if (!rosters_.is_replica(cluster_.name(), row[0])) disk_.erase(row[0]);
      }
    }
  }

  // The other end of fetch_from(). Returns the roster that this disk requires, the page's last key,
  // and then its records for `name`.
  std::string page_for(const std::string& name, const std::string& ids, const std::string& required,
                       const std::string& after) {
    if (!disk_.accepts(ids) || !uses(rosters_.ids(), required) || !rosters_.overlap(ids))
      throw std::runtime_error("it has another roster");
    if (!required.empty() && !disk_.has_data()) throw std::runtime_error("it has a new disk");
    if (!required.empty() && after.empty()) disk_.require(required);
    const auto page = disk_.page_after(after);
    std::ostringstream text;
    text << std::quoted(disk_.required()) << ' ' << std::quoted(page.empty() ? "" : page.back()[0])
         << '\n';
    for (const database::row& row : page) {
      if (ids != rosters_.ids() || rosters_.is_replica(name, row[0]))
        text << std::quoted(row[0]) << ' ' << std::quoted(row[1]) << '\n';
    }
    return text.str();
  }

 private:
  void copy_for_next_roster() {
    fetch_all(id_of(rosters_.next));
    disk_.require(id_of(rosters_.next));
    disk_.mark_complete_for(id_of(rosters_.next));
  }

  // Every acknowledged write is in two zones, so one zone may be missing. Returns whether a member
  // has begun to copy for a change of the roster.
  bool fetch_all(const std::string& required) {
    bool has_sync_begun = false;
    std::set<std::string> missing_zones;
    std::string errors;
    if (!disk_.has_data()) missing_zones.insert(zone_of(cluster_.name()));
    for (const std::string& name : rosters_.names()) {
      const lifering::result<std::string> fetched = fetch_from(name, required);
      has_sync_begun |= fetched && rosters_.are_changing() && *fetched == id_of(rosters_.next);
      if (fetched) continue;
      missing_zones.insert(zone_of(name));
      errors += "; " + fetched.message();
    }
    if (missing_zones.size() > 1) throw std::runtime_error("too few zones to copy from" + errors);
    return has_sync_begun;
  }

  // Returns the roster that the member's disk requires.
  lifering::result<std::string> fetch_from(const std::string& name, const std::string& required) {
    httplib::Params query{
        {"for", cluster_.name()}, {"ids", rosters_.ids()}, {"required", required}};
    std::string after;
    std::string its_roster;
    do {
      const auto page = std::make_shared<std::promise<lifering::result<std::string>>>();
      peers_.at(name).post("/page", query, after, [page](auto body) { page->set_value(body); });
      const lifering::result<std::string> body = page->get_future().get();
      if (!body) return lifering::failure(body.error(), body.message());
      std::istringstream text(*body);
      text >> std::quoted(its_roster) >> std::quoted(after);
      for (std::string key, record; text >> std::quoted(key) >> std::quoted(record);) {
        if (rosters_.is_replica(cluster_.name(), key)) disk_.store(key, record);
      }
    } while (!after.empty());
    return its_roster;
  }

  const lifering::cluster& cluster_;
  const rosters& rosters_;
  replica& disk_;
  peer_map& peers_;
};
