// The functions of lifering::routing. Only a member itself writes its record, so the functions for
// pins send a query to that member, whose pin_keeper answers it. pins.hpp has the rules.
#include <algorithm>
#include <lifering/cluster/routing.hpp>

#include "cluster/request.hpp"
#include "cluster/routing/pins.hpp"
#include "cluster/validation.hpp"
#include "ring/claims.hpp"

namespace lifering {
namespace cluster_detail {

namespace {

milliseconds time_left(base::time_point deadline) {
  return bounded(std::chrono::ceil<milliseconds>(deadline - steady_now()));
}

result<> require_slots(const ring_table& ring) {
  if (ring.placement().kind == placement_kind::slots) return {};
  return {errc::invalid_placement, "the placement is " + ring.placement().text() +
                                       "; only slots supports pins, claims and dedicated members"};
}

std::vector<pin_status> pins_on(const engine& on, const std::string& service) {
  std::vector<pin_status> all;
  const member_list members = on.publisher().members();
  const ring_snapshot ring = on.publisher().snapshot(service);
  if (!require_slots(ring)) return all;
  for (const member& each : members) {
    for (const auto& [key, generation] : each.claims_on(service).pins) {
      const ring_node* owner = ring.owner(key);
      all.push_back({key, each.name, ring.segment(key), owner != nullptr ? owner->name : ""});
    }
  }
  std::ranges::stable_sort(all, {}, &pin_status::key);
  return all;
}

/// The next step of a change. Most steps run on the protocol's thread, so none of them may wait.
using next_step = std::function<void(result<>)>;

/// Calls `then` when our own ring shows the change that a member has confirmed with `answer`.
void await_change(engine& on, const swim::record_ptr& asked, const std::string& answer,
                  base::time_point deadline, const next_step& then) {
  const std::string name = base::quoted(asked->name());
  // The caller has checked everything else that the member checks.
  std::uint64_t incarnation = 0;
  if (!base::parse_number(answer, incarnation))
    return then({errc::too_many_claims, name + " refuses: " + answer});
  // We wait for that incarnation and not for the change, which may have been undone since. A
  // suspicion can bring us an incarnation without its record, but the refutation then follows.
  const auto shows_change = [asked, incarnation](const record_list& members) {
    const auto found = find_member(members, asked->name());
    if (!found || found->epoch != asked->epoch) return true;  // That instance has gone.
    return found->incarnation >= incarnation && found->state == member_state::alive;
  };
  on.await_members(
      shows_change, deadline, base::continue_with<bool>([name, then](bool is_shown) {
        if (is_shown) return then({});
        then({errc::timed_out, name + " has made the change, but our ring lacks it yet"});
      }));
}

/// Asks a member to change its claims, and calls `then` when our own ring shows the change.
void ask_member(engine& on, const std::string& name, const std::string& request,
                base::time_point deadline, const next_step& then) {
  const auto asked = find_member(*on.publisher().records(), name);
  if (!asked)
    return then({errc::unknown_member, "no present member is called " + base::quoted(name)});
  const auto take_reply = [=, &on](const result<query_result>& replies) {
    if (!replies) return then({replies.error, replies.message});
    if (replies.value.answers.empty())
      return then({errc::timed_out, base::quoted(name) + " did not answer in time"});
    await_change(on, asked, replies.value.answers.begin()->second, deadline, then);
  };
  if (request.size() + pin_topic.size() > on.state().query_payload_max)
    return then({errc::invalid_claim, "the key is too long for a datagram of limits.datagram"});
  query_request(on, {std::string(pin_topic), request, {name}},
                time_left(deadline))(base::continue_with<result<query_result>>(take_reply));
}

/// The request for a change that begins with `first_step`, unless the engine has stopped.
request<result<>> change_request(engine& on, std::function<void(next_step)> first_step) {
  if (!is_running(on)) return ended_request({errc::stopped});
  return [first_step = std::move(first_step)](const auto& done) {
    first_step([done](result<> ended) { done->complete(std::move(ended)); });
  };
}

result<> check_pin(const engine& on, const std::string& service, const std::string& key,
                   const std::string& name) {
  if (key.empty()) return {errc::empty_key, "an empty key can't be pinned"};
  const ring_node pinned{.name = name, .claims = {.pins = {{key, 0}}}};
  if (const auto found = ring_detail::check_claims(placement_options::slots(), pinned))
    return {found->code, found->text};
  const member_list members = on.publisher().members();
  if (const auto* target = members.find(name);
      !service.empty() && (target == nullptr || !target->services.contains(service))) {
    return {errc::unknown_member, "no member called " + base::quoted(name) +
                                      " offers the service " + base::quoted(service)};
  }
  const ring_snapshot ring = on.publisher().snapshot(service);
  if (auto suitable = require_slots(ring); !suitable) return suitable;
  for (const pin_status& other : pins_on(on, service)) {
    if (other.segment != ring.segment(key) || other.key == key || other.member == name) continue;
    return {errc::pin_conflict, base::quoted(key) + " is in one segment with " +
                                    base::quoted(other.key) + ", which is pinned to " +
                                    base::quoted(other.member) + "; unpin that key first"};
  }
  return {};
}

/// Calls `then` when only the latest pin of the key is left, and says whether it is that of `name`.
/// Earlier holders drop their pins by themselves. Waiting for that leaves a settled ring for
/// agreed(), but the key has moved even if one of them is too slow.
void await_only_pin(engine& on, const std::string& service, const std::string& key,
                    const std::string& name, base::time_point deadline, const next_step& then) {
  const auto is_settled = [service, key](const record_list& present) {
    return with_replaced_pin(present, service, key).empty();
  };
  on.await_members(
      is_settled, deadline, base::continue_with<bool>([=, &on](bool) {
        const auto held = pins_of(*on.publisher().records(), service, key);
        if (!held.empty() && held.front().member == name) return then({});
        then(
            {errc::pin_conflict,
             "the pin of " + base::quoted(key) + " was changed at the same time; it is now " +
                 (held.empty() ? "not pinned" : "pinned to " + base::quoted(held.front().member))});
      }));
}

request<result<>> pin_key_request(engine& on, const std::string& service, std::string key,
                                  std::string name, milliseconds timeout) {
  const auto deadline = steady_now() + bounded(timeout);
  return change_request(on, [=, &on](const next_step& then) {
    if (auto checked = check_pin(on, service, key, name); !checked) return then(std::move(checked));
    const auto generation =
        next_generation(*on.state().members, on.observed().tombstones(), service, key);
    ask_member(on, name, pin_request(pin_verb::pin, service, key, generation), deadline,
               [=, &on](result<> asked) {
                 if (!asked) return then(std::move(asked));
                 await_only_pin(on, service, key, name, deadline, then);
               });
  });
}

/// Asks the holders, one after the other, to drop their pins of the key.
void unpin_at(engine& on, const std::string& service, const std::string& key,
              std::span<const held_pin> holders, base::time_point deadline, const next_step& then) {
  if (!holders.empty()) {
    const std::vector<held_pin> others(holders.begin() + 1, holders.end());
    return ask_member(on, holders.front().member, pin_request(pin_verb::unpin, service, key),
                      deadline, [=, &on](result<> asked) {
                        if (!asked && asked.error != errc::unknown_member)
                          return then(std::move(asked));
                        unpin_at(on, service, key, others, deadline, then);
                      });
  }
  for (const member& gone : on.observed().tombstones()) {
    if (gone.state == member_state::failed && generation_of_pin(gone, service, key)) {
      return then(
          {errc::unreachable,
           base::quoted(key) + " is still pinned to " + base::quoted(gone.name) +
               ", which has failed; unpin it when that member is back, or forget the member"});
    }
  }
  then({});
}

request<result<>> unpin_request(engine& on, const std::string& service, std::string key,
                                milliseconds timeout) {
  const auto deadline = steady_now() + bounded(timeout);
  return change_request(on, [=, &on](const next_step& then) {
    unpin_at(on, service, key, pins_of(*on.publisher().records(), service, key), deadline, then);
  });
}

request<result<>> dedicate_request(engine& on, std::string name, bool dedicated,
                                   milliseconds timeout) {
  const auto deadline = steady_now() + bounded(timeout);
  return change_request(on, [=, &on](const next_step& then) {
    if (auto suitable = require_slots(on.publisher().ring()); !suitable) return then(suitable);
    const auto verb = dedicated ? pin_verb::dedicate : pin_verb::undedicate;
    ask_member(on, name, pin_request(verb, {}, {}), deadline, then);
  });
}

}  // namespace
}  // namespace cluster_detail

using cluster_detail::engine;
using std::chrono::milliseconds;

ring_snapshot routing::snapshot() const {
  return engine::of(*cluster_).publisher().snapshot(service_);
}

std::optional<member> routing::owner(std::string_view key) const {
  auto first = owners(key, 1);
  return first.empty() ? std::nullopt : std::optional(std::move(first.front()));
}

std::vector<member> routing::owners(std::string_view key, std::size_t n) const {
  return engine::of(*cluster_).publisher().owners(key, n, service_);
}

listener routing::on_change(std::function<void(const ring_event&)> function) const {
  cluster_->ring(service_);  // A named ring has events only while it is kept.
  auto& listeners = engine::of(*cluster_).dispatcher();
  auto filtered = [service = service_, function = std::move(function)](const ring_event& change) {
    if (function && change.service == service) function(change);
  };
  return make_listener(listeners, listeners.on_ring(std::move(filtered)));
}

std::vector<pin_status> routing::pins() const {
  return cluster_detail::pins_on(engine::of(*cluster_), service_);
}

result<> routing::pin(std::string_view key, std::string_view member, milliseconds timeout) const {
  engine& on = engine::of(*cluster_);
  return run_and_wait(on, cluster_detail::pin_key_request(on, service_, std::string(key),
                                                          std::string(member), timeout));
}

pending_call routing::pin(std::string_view key, std::string_view member,
                          callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(on,
                      cluster_detail::pin_key_request(on, service_, std::string(key),
                                                      std::string(member), default_timeout),
                      done);
}

pending_call routing::pin(std::string_view key, std::string_view member, milliseconds timeout,
                          callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(
      on,
      cluster_detail::pin_key_request(on, service_, std::string(key), std::string(member), timeout),
      done);
}

result<> routing::unpin(std::string_view key, milliseconds timeout) const {
  engine& on = engine::of(*cluster_);
  return run_and_wait(on, cluster_detail::unpin_request(on, service_, std::string(key), timeout));
}

pending_call routing::unpin(std::string_view key, callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(
      on, cluster_detail::unpin_request(on, service_, std::string(key), default_timeout), done);
}

pending_call routing::unpin(std::string_view key, milliseconds timeout,
                            callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(on, cluster_detail::unpin_request(on, service_, std::string(key), timeout),
                      done);
}

result<> routing::dedicate(std::string_view member, bool dedicated, milliseconds timeout) const {
  engine& on = engine::of(*cluster_);
  return run_and_wait(
      on, cluster_detail::dedicate_request(on, std::string(member), dedicated, timeout));
}

pending_call routing::dedicate(std::string_view member, bool dedicated,
                               callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(
      on, cluster_detail::dedicate_request(on, std::string(member), dedicated, default_timeout),
      done);
}

pending_call routing::dedicate(std::string_view member, bool dedicated, milliseconds timeout,
                               callback<result<>> done) const {
  engine& on = engine::of(*cluster_);
  return run_and_call(
      on, cluster_detail::dedicate_request(on, std::string(member), dedicated, timeout), done);
}

std::string to_string(const pin_status& pin) {
  return base::quoted(pin.key) + " is pinned to " + base::quoted(pin.member) +
         (pin.owner == pin.member ? "" : ", but owned by " + base::quoted(pin.owner));
}

}  // namespace lifering
