// Queries and inspections: their functions of lifering::cluster, and the engine's part in them.
#include <lifering/cluster.hpp>

#include "cluster/request.hpp"
#include "cluster/validation.hpp"

namespace lifering {
namespace cluster_detail {
namespace {

/// Shared by the copies of an incoming_query. The protocol takes the first answer only, so the
/// destructor declines exactly the queries that got none.
class responder {
 public:
  responder(std::weak_ptr<engine> owner, std::uint64_t ticket)
      : engine_(std::move(owner)), ticket_(ticket) {}
  responder(const responder&) = delete;
  responder& operator=(const responder&) = delete;
  ~responder() { send(std::nullopt); }

  void send(std::optional<std::string> payload) const {
    if (const auto owner = engine_.lock())
      owner->post([command = swim::answer_command{ticket_, std::move(payload)}](engine& e) {
        e.answer(command);
      });
  }

 private:
  const std::weak_ptr<engine> engine_;
  const std::uint64_t ticket_;
};

request query_request(const engine& on, question asked, milliseconds timeout) {
  if (const auto error = on.unavailable()) return {{error}, {}};
  const auto size = asked.topic.size() + asked.payload.size();
  if (const auto max = on.state().query_payload_max; size > max)
    return {outcome_of(too_long(errc::message_too_large, "question", size, max)), {}};
  return {{}, [asked = std::move(asked), timeout](engine& e, swim::command_id id) {
            e.ask({id, asked, bounded(timeout)});
          }};
}

}  // namespace

void engine::on_query(const swim::query_received& query) {
  if (!dispatcher_->takes_queries()) return answer({query.ticket, std::nullopt});
  const auto max = state_.query_payload_max;
  const auto respond = [to = std::make_shared<responder>(weak_from_this(), query.ticket),
                        max](std::string payload) {
    if (payload.size() > max)
      throw_if(too_long(errc::message_too_large, "answer", payload.size(), max));
    to->send(std::move(payload));
  };
  dispatcher_->push(incoming_query{query.from, query.topic, query.payload, max, respond});
}

void engine::inspect(const endpoint& address, cluster::inspection_handler done) {
  const auto id = new_id();
  inspections_.emplace(id, std::move(done));
  driver_->command(swim::inspect_command{id, address});
}

void engine::on_inspection_ended(const swim::inspection_ended& ended) {
  if (const auto entry = inspections_.extract(ended.command))
    dispatcher_->invoke(std::bind_front(std::move(entry.mapped()), ended.found));
}

std::vector<rejection> engine::rejections() const {
  const std::lock_guard lock(mutex_);
  return rejections_;
}

}  // namespace cluster_detail

listener_id cluster::on_query(std::string topic, query_handler listener) {
  return engine_->dispatcher().on_query(
      [topic = std::move(topic), listener = std::move(listener)](const incoming_query& query) {
        if (listener && query.topic == topic) listener(query);
      });
}

query_result cluster::query(question asked, milliseconds timeout) {
  auto what = cluster_detail::query_request(*engine_, std::move(asked), timeout);
  return or_throw(run_and_wait(*engine_, std::move(what), timeout)).replies;
}

query_result cluster::query(question asked, milliseconds timeout, std::error_code& error) {
  auto what = cluster_detail::query_request(*engine_, std::move(asked), timeout);
  return or_set(error, run_and_wait(*engine_, std::move(what), timeout)).replies;
}

void cluster::start_query(question asked, milliseconds timeout, operation_ptr done) {
  run_async(*engine_, cluster_detail::query_request(*engine_, std::move(asked), timeout),
            std::move(done));
}

void cluster::inspect(const endpoint& address, inspection_handler done) {
  if (const auto error = engine_->unavailable()) throw std::system_error(error);
  if (address.port == 0 || address.is_unspecified() || address.is_multicast())
    throw_if(problem{errc::invalid_address, "no member can listen at " + address.to_string() +
                                                "; one host and its port would be right"});
  engine_->post(
      [address, done = std::move(done)](cluster_detail::engine& e) { e.inspect(address, done); });
}

std::vector<rejection> cluster::rejections() const {
  return engine_->rejections();
}

}  // namespace lifering
