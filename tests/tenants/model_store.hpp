// The rules of <lifering/tenants/state_store.hpp> for one tenant, with a clock that the test moves.
#pragma once

#include <algorithm>
#include <lifering/tenants/state_store.hpp>
#include <map>
#include <string>

namespace lifering_test {

struct model_store {
  lifering::state_record load(const lifering::state_query& query) const {
    lifering::state_record found{version, version == query.known_version ? "" : state, {}, time};
    for (const std::string& name : query.response_names) {
      if (responses.contains(name)) found.responses.push_back(responses.at(name));
    }
    return found;
  }

  bool save(const lifering::state_write& write) {
    const auto exists = [&](const auto& each) { return responses.contains(each.name); };
    if (write.old_version != version || time >= write.deadline ||
        std::ranges::any_of(write.responses, exists))
      return false;
    version = write.new_version;
    if (!write.is_state_unchanged) state = write.state;
    written = time;
    if (write.blanks_responses) {
      for (auto& [name, each] : responses)
        each.bytes.clear();
    }
    for (const lifering::stored_response& each : write.responses)
      responses[each.name] = each;
    return true;
  }

  void remove_expired() {
    std::erase_if(responses, [&](const auto& each) { return each.second.expires <= time; });
    if (state.empty() && written + lifering::state_store::empty_record_time <= time) version = 0;
  }

  lifering::store_time time{std::chrono::seconds(1'800'000'000)};
  std::int64_t version = 0;
  std::string state{};
  lifering::store_time written{};
  std::map<std::string, lifering::stored_response> responses{};
};

}  // namespace lifering_test
