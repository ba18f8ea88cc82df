// The functions of lifering::routing. Only a member itself writes its record, so the functions for
// pins send a query to that member, whose pin_keeper answers it. pins.hpp has the rules.
#include <algorithm>
#include <lifering/cluster/messenger.hpp>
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

/// Asks a member to change its claims, and waits until our own ring shows the change.
result<> ask_member(cluster& asker, const std::string& name, const std::string& request,
                    base::time_point deadline) {
  const auto asked = find_member(*engine::of(asker).publisher().records(), name);
  if (!asked) return {errc::unknown_member, "no present member is called " + base::quoted(name)};
  const auto replies =
      messenger(asker).query({std::string(pin_topic), request, {name}}, time_left(deadline));
  if (!replies) return {replies.error, replies.message};
  if (replies.value.answers.empty())
    return {errc::timed_out, base::quoted(name) + " did not answer in time"};
  // The caller has checked everything else that the member checks.
  const std::string& answer = replies.value.answers.begin()->second;
  std::uint64_t incarnation = 0;
  if (!base::parse_number(answer, incarnation))
    return {errc::too_many_claims, base::quoted(name) + " refuses: " + answer};

  // We wait for that incarnation and not for the change, which may have been undone since. A
  // suspicion can bring us an incarnation without its record, but the refutation then follows.
  const auto shows_change = [&](const record_list& members) {
    const auto found = find_member(members, name);
    if (!found || found->epoch != asked->epoch) return true;  // That instance has gone.
    return found->incarnation >= incarnation && found->state == member_state::alive;
  };
  if (engine::of(asker).publisher().wait_until(shows_change, time_left(deadline))) return {};
  return {errc::timed_out, base::quoted(name) + " has made the change, but our ring lacks it yet"};
}

}  // namespace
}  // namespace cluster_detail

using cluster_detail::engine;
using cluster_detail::pin_verb;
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
  std::vector<pin_status> all;
  const member_list members = cluster_->members();
  const ring_snapshot ring = snapshot();
  if (!cluster_detail::require_slots(ring)) return all;
  for (const member& each : members) {
    for (const auto& [key, generation] : each.claims_on(service_).pins) {
      const ring_node* owner = ring.owner(key);
      all.push_back({key, each.name, ring.segment(key), owner != nullptr ? owner->name : ""});
    }
  }
  std::ranges::stable_sort(all, {}, &pin_status::key);
  return all;
}

result<> routing::pin(std::string_view key, std::string_view member, milliseconds timeout) const {
  const auto deadline = cluster_detail::steady_now() + cluster_detail::bounded(timeout);
  const std::string name(member);
  if (key.empty()) throw_if(problem{errc::empty_key, "an empty key can't be pinned"});
  throw_if(ring_detail::check_claims(placement_options::slots(),
                                     {.name = name, .claims = {.pins = {{std::string(key), 0}}}}));
  const engine& on = engine::of(*cluster_);
  cluster_detail::is_running(on);
  const member_list members = cluster_->members();
  if (const auto* target = members.find(name);
      !service_.empty() && (target == nullptr || !target->services.contains(service_))) {
    return {errc::unknown_member, "no member called " + base::quoted(name) +
                                      " offers the service " + base::quoted(service_)};
  }
  const ring_snapshot ring = snapshot();
  if (auto suitable = cluster_detail::require_slots(ring); !suitable) return suitable;
  for (const pin_status& other : pins()) {
    if (other.segment != ring.segment(key) || other.key == key || other.member == name) continue;
    return {errc::pin_conflict, base::quoted(key) + " is in one segment with " +
                                    base::quoted(other.key) + ", which is pinned to " +
                                    base::quoted(other.member) + "; unpin that key first"};
  }
  const auto generation =
      cluster_detail::next_generation(*on.state().members, on.tombstones(), service_, key);
  const auto request = cluster_detail::pin_request(pin_verb::pin, service_, key, generation);
  if (auto done = cluster_detail::ask_member(*cluster_, name, request, deadline); !done)
    return done;
  // Earlier holders drop their pins by themselves. Waiting for that leaves a settled ring for
  // agreed(), but the key has moved even if one of them is too slow.
  const auto is_settled = [&](const cluster_detail::record_list& present) {
    return cluster_detail::with_replaced_pin(present, service_, key).empty();
  };
  on.publisher().wait_until(is_settled, cluster_detail::time_left(deadline));
  const auto held = cluster_detail::pins_of(*on.publisher().records(), service_, key);
  if (!held.empty() && held.front().member == name) return {};
  return {errc::pin_conflict,
          "the pin of " + base::quoted(key) + " was changed at the same time; it is now " +
              (held.empty() ? "not pinned" : "pinned to " + base::quoted(held.front().member))};
}

result<> routing::unpin(std::string_view key, milliseconds timeout) const {
  const auto deadline = cluster_detail::steady_now() + cluster_detail::bounded(timeout);
  const engine& on = engine::of(*cluster_);
  if (!is_running(on)) return {errc::stopped, "the cluster object was stopped"};
  const auto request = cluster_detail::pin_request(pin_verb::unpin, service_, key);
  for (const auto& each : cluster_detail::pins_of(*on.publisher().records(), service_, key)) {
    auto done = cluster_detail::ask_member(*cluster_, each.member, request, deadline);
    if (!done && done.error != errc::unknown_member) return done;
  }
  for (const member& gone : on.tombstones()) {
    if (gone.state == member_state::failed &&
        cluster_detail::generation_of_pin(gone, service_, key)) {
      return {errc::unreachable,
              base::quoted(key) + " is still pinned to " + base::quoted(gone.name) +
                  ", which has failed; unpin it when that member is back, or forget the member"};
    }
  }
  return {};
}

result<> routing::dedicate(std::string_view member, bool dedicated, milliseconds timeout) const {
  const auto deadline = cluster_detail::steady_now() + cluster_detail::bounded(timeout);
  cluster_detail::is_running(engine::of(*cluster_));
  if (auto suitable = cluster_detail::require_slots(cluster_->ring()); !suitable) return suitable;
  const auto verb = dedicated ? pin_verb::dedicate : pin_verb::undedicate;
  return cluster_detail::ask_member(*cluster_, std::string(member),
                                    cluster_detail::pin_request(verb, {}, {}), deadline);
}

std::string to_string(const pin_status& pin) {
  return base::quoted(pin.key) + " is pinned to " + base::quoted(pin.member) +
         (pin.owner == pin.member ? "" : ", but owned by " + base::quoted(pin.owner));
}

}  // namespace lifering
