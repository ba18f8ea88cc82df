// Passes each query of a peer to the library, a component or the application, by its topic.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "cluster/components.hpp"
#include "cluster/events/dispatcher.hpp"
#include "swim/values/effect.hpp"

namespace lifering::cluster_detail {

/// Use it only on the protocol's strand.
class query_router {
 public:
  using handler_map = std::map<std::string_view, components::query_handler, std::less<>>;
  /// Sends the response, or declines the query. It is called from any thread, and only its first
  /// call has an effect.
  using reply_function = std::function<void(std::optional<std::string>)>;

  /// The handlers for the core's own topics run on the strand.
  query_router(const options& config, components& attached, handler_map own_topics)
      : options_(config), components_(attached), own_topics_(std::move(own_topics)) {}

  /// Implements swim::config::is_operator_topic: such a query needs none of the application's
  /// threads.
  bool is_operator_topic(std::string_view topic) const;
  /// Implements swim::config::needs_stream.
  bool needs_stream(const swim::query_request& request) const;

  void deliver(const swim::query_received& query, std::size_t max_response,
               const reply_function& reply, dispatcher& application) const;

 private:
  const options& options_;
  components& components_;
  const handler_map own_topics_;
};

}  // namespace lifering::cluster_detail
