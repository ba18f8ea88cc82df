#include "cluster/query_router.hpp"

#include <lifering/cluster/keyring.hpp>

#include "cluster/routing/pins.hpp"
#include "cluster/validation.hpp"

namespace lifering::cluster_detail {

bool query_router::is_operator_topic(std::string_view topic) const {
  return own_topics_.contains(topic) || components_.handles(topic);
}

bool query_router::needs_stream(const swim::query_request& request) const {
  if (options_.keyring && options_.keyring->mode() == encryption_mode::require) return false;
  bool changes_member = request.topic == pin_topic;
  components_.for_each([&](component& each) {
    changes_member = changes_member || each.changes_member(request.topic, request.payload);
  });
  return changes_member;
}

void query_router::deliver(const swim::query_received& query, std::size_t max_response,
                           const reply_function& reply, dispatcher& application) const {
  // When the last copy of the query is dropped, this tells the sender that no response will come.
  const std::shared_ptr<void> decline_guard(nullptr, [reply](void*) { reply(std::nullopt); });
  const auto respond = [reply, decline_guard, max_response](std::string payload) -> result<> {
    if (const auto found =
            check_size(errc::message_too_large, "query response", payload.size(), max_response))
      return failure(found->code, found->text);
    reply(std::move(payload));
    return {};
  };
  incoming_query incoming{query.from,   query.topic, query.payload,
                          max_response, respond,     query.source};
  if (const auto own = own_topics_.find(query.topic); own != own_topics_.end()) {
    own->second(incoming);
  } else if (components_.handles(query.topic)) {
    components_.deliver(std::move(incoming));
  } else if (application.has_listener<incoming_query>()) {
    application.push(std::move(incoming));
  }
}

}  // namespace lifering::cluster_detail
