// The functions of lifering::routing. A pin, which assigns a key to a member, is stored in the data
// that the chosen member gossips about itself, and no other member can change that data. So to pin
// or unpin a key, we send a query to the member in question. pins.hpp has the rules.
#include <algorithm>
#include <lifering/cluster/routing.hpp>

#include "cluster/api/request.hpp"
#include "cluster/routing/pins.hpp"
#include "ring/claims.hpp"

namespace lifering {
namespace cluster_detail {

namespace {

/// Returns an error unless the ring uses the placement `slots`, the only one that supports pins.
result<> require_slots(const ring_table& ring) {
  if (ring.placement().kind == placement_kind::slots) return {};
  return failure(
      errc::invalid_placement,
      "pins, claims and dedicated members require the slots placement, but the cluster uses " +
          ring.placement().text());
}

/// Lists all keys that are pinned to a member, with their owners on the ring of that service.
std::vector<pin_status> pins_on(const cluster_driver& driver, const std::string& service) {
  std::vector<pin_status> all;
  const cluster_view current = driver.publisher().view(service);
  const ring_snapshot& ring = current.ring;
  if (!require_slots(ring)) return all;
  for (const member& each : current.members) {
    for (const auto& [key, generation] : each.claims.pins) {
      const ring_node* owner = ring.owner(key);
      all.push_back({key, each.name, ring.segment(key), owner != nullptr ? owner->name : ""});
    }
  }
  std::ranges::stable_sort(all, {}, &pin_status::key);
  return all;
}

/// Receives the result of one step of a pin_change. Most steps run on the protocol's thread, so it
/// must not block.
using step_handler = std::function<void(result<>)>;

/// One operation that pins or unpins a key, or makes a member dedicated to its pinned keys. It runs
/// as a chain of asynchronous steps, each of which holds a copy of this object.
class pin_change {
 public:
  pin_change(const cluster& self, std::string_view key, milliseconds timeout)
      : driver_(cluster_driver::of(self)),
        key_(key),
        deadline_(steady_now() + protocol_timeout(timeout)) {}

  request<result<>> pin(std::string_view member) const {
    return make_operation([*this, name = std::string(member)](const step_handler& then) {
      if (auto checked = check_pin(name); !checked) return then(std::move(checked));
      const auto generation =
          next_generation(*driver_.state().members, driver_.observed().tombstones(), key_);
      request_change(
          name, pin_request(pin_action::pin, key_, generation),
          [=, *this](result<> changed) { changed ? await_only_pin(name, then) : then(changed); });
    });
  }

  request<result<>> unpin() const {
    return make_operation([*this](const step_handler& then) { unpin_at(current_pins(), then); });
  }

  request<result<>> dedicate(std::string_view member, bool dedicated) const {
    return make_operation([*this, name = std::string(member), dedicated](const step_handler& then) {
      if (auto suitable = require_slots(driver_.publisher().ring()); !suitable)
        return then(suitable);
      const auto action = dedicated ? pin_action::dedicate : pin_action::undedicate;
      request_change(name, pin_request(action, {}), then);
    });
  }

 private:
  /// Prepares an operation that runs `first_step` when it is begun. If the driver has stopped, the
  /// operation fails with errc::stopped instead.
  request<result<>> make_operation(std::function<void(step_handler)> first_step) const {
    if (!ensure_running(driver_)) return completed_request(driver_, {errc::stopped});
    return {driver_, [first_step = std::move(first_step)](const auto& done) {
              first_step([done](result<> ended) { done->complete(std::move(ended)); });
            }};
  }

  std::vector<member_pin> current_pins() const {
    return pins_of(*driver_.publisher().records(), key_);
  }

  result<> check_pin(const std::string& name) const {
    if (key_.empty()) return failure(errc::empty_key, "cannot pin an empty key");
    const ring_node pinned{.name = name, .claims = {.pins = {{key_, 0}}}};
    if (const auto found = ring_detail::check_claims(placement_options::slots(), pinned))
      return failure(found->code, found->text);
    const ring_snapshot ring = driver_.publisher().snapshot({});
    if (auto suitable = require_slots(ring); !suitable) return suitable;
    for (const pin_status& other : pins_on(driver_, {})) {
      if (other.segment != ring.segment(key_) || other.key == key_ || other.member == name)
        continue;
      return failure(errc::pin_conflict, "key " + base::quoted(key_) +
                                             " is in the same ring segment as " +
                                             base::quoted(other.key) + ", which is pinned to " +
                                             base::quoted(other.member) + "; unpin " +
                                             base::quoted(other.key) + " first");
    }
    return {};
  }

  /// Sends the encoded `change` of pins to the member `name`, and calls `then` when our own ring
  /// shows that change.
  void request_change(const std::string& name, const std::string& change,
                      const step_handler& then) const {
    const auto target = find_member(*driver_.publisher().records(), name);
    if (!target)
      return then(failure(errc::unknown_member, "no active member is named " + base::quoted(name)));
    const auto on_replies = [=, *this](const result<query_result>& replies) {
      if (!replies) return then(replies);
      if (replies->responses.empty())
        return then(failure(errc::timed_out,
                            "timed out waiting for a response from member " + base::quoted(name)));
      await_change(target, replies->responses.begin()->second, then);
    };
    if (change.size() + pin_topic.size() > driver_.state().max_query_payload)
      return then(failure(errc::invalid_claim,
                          "the key is too long to fit in a datagram (limits.datagram)"));
    const auto time_left = std::chrono::ceil<milliseconds>(deadline_ - steady_now());
    query_request(driver_, {std::string(pin_topic), change, {name}}, time_left)
        .begin(base::continue_with<result<query_result>>(on_replies));
  }

  /// Calls `then` when our own ring shows the change that a member has confirmed with `response`.
  void await_change(const swim::record_ptr& target, const std::string& response,
                    const step_handler& then) const {
    const std::string name = base::quoted(target->name());
    // On success the response is the member's new incarnation number, the version of its gossiped
    // data. Any other text is an error message. We report it as too_many_claims, because
    // check_pin() has ruled out all errors except that the member has no room for another pin.
    std::uint64_t incarnation = 0;
    if (!base::parse_number(response, incarnation))
      return then(
          failure(errc::too_many_claims, "member " + name + " rejected the change: " + response));
    // Wait until gossip has brought us the version of the member's record that contains the change,
    // or a later one. We compare versions (incarnation numbers) instead of looking for the pin,
    // because another request may already have removed the pin again.
    //
    // The state must also be `alive`. For a suspected member, we may have learned the new number
    // from the suspicion, which doesn't include the pins.
    const auto shows_change = [target, incarnation](const record_list& members) {
      const auto found = find_member(members, target->name());
      if (!found || found->epoch != target->epoch) return true;  // It has gone or restarted.
      return found->incarnation >= incarnation && found->state == member_state::alive;
    };
    const auto on_wait_ended = [name, then](bool is_shown) {
      if (is_shown) return then({});
      then(failure(errc::timed_out,
                   "member " + name +
                       " applied the pin change, but this member timed out waiting for "
                       "the update to arrive through gossip"));
    };
    driver_.await_members(shows_change, deadline_, base::continue_with<bool>(on_wait_ended));
  }

  /// The last step of pinning a key to `name`. Waits until all other members have dropped their
  /// older pins of the key, so that the ring is stable afterwards. Then calls `then`, with an error
  /// if the pin has been changed meanwhile. A timeout is not an error, because the newest pin
  /// wins even while older ones remain.
  void await_only_pin(const std::string& name, const step_handler& then) const {
    const auto is_stable = [*this](const record_list& present) {
      return members_with_replaced_pin(present, key_).empty();
    };
    const auto on_wait_ended = [=, *this](bool) {
      const auto pins = current_pins();
      if (!pins.empty() && pins.front().member == name) return then({});
      then(failure(
          errc::pin_conflict,
          "the pin for key " + base::quoted(key_) + " was modified concurrently; the key is now " +
              (pins.empty() ? "not pinned" : "pinned to " + base::quoted(pins.front().member))));
    };
    driver_.await_members(is_stable, deadline_, base::continue_with<bool>(on_wait_ended));
  }

  /// Sends an unpin request for the key to these members, one after the other.
  void unpin_at(std::span<const member_pin> pins, const step_handler& then) const {
    if (!pins.empty()) {
      const std::vector<member_pin> others(pins.begin() + 1, pins.end());
      const auto on_response = [=, *this](result<> changed) {
        changed || changed.error() == errc::unknown_member ? unpin_at(others, then) : then(changed);
      };
      return request_change(pins.front().member, pin_request(pin_action::unpin, key_), on_response);
    }
    for (const member& gone : driver_.observed().tombstones()) {
      if (gone.state != member_state::failed || !generation_of_pin(gone, key_)) continue;
      return then(failure(errc::unreachable,
                          base::quoted(key_) + " is still pinned to " + base::quoted(gone.name) +
                              ", which has failed; retry when that member recovers, or "
                              "remove it with force-leave"));
    }
    then({});
  }

  cluster_driver& driver_;
  std::string key_;
  base::time_point deadline_;
};

}  // namespace
}  // namespace cluster_detail

using cluster_detail::cluster_driver;
using cluster_detail::pin_change;
using std::chrono::milliseconds;

ring_snapshot routing::snapshot() const {
  return cluster_driver::of(*cluster_).publisher().snapshot(service_);
}

listener routing::on_change(std::function<void(const ring_event&)> function) const {
  // The call of ring() makes the member keep this service's ring up to date and send events for it.
  cluster_->ring(service_);
  auto filtered = [service = service_, function = std::move(function)](const ring_event& change) {
    if (function && change.service == service) function(change);
  };
  return cluster_detail::add_listener<ring_event>(cluster_driver::of(*cluster_).dispatcher(),
                                                  std::move(filtered));
}

std::vector<pin_status> routing::pins() const {
  return cluster_detail::pins_on(cluster_driver::of(*cluster_), service_);
}

result<> routing::pin(std::string_view key, std::string_view member, milliseconds timeout) const {
  return pin_change(*cluster_, key, timeout).pin(member).wait();
}

pending_call routing::pin(std::string_view key, std::string_view member,
                          callback<result<>> done) const {
  return pin_change(*cluster_, key, default_timeout).pin(member).then(done);
}

pending_call routing::pin(std::string_view key, std::string_view member, milliseconds timeout,
                          callback<result<>> done) const {
  return pin_change(*cluster_, key, timeout).pin(member).then(done);
}

result<> routing::unpin(std::string_view key, milliseconds timeout) const {
  return pin_change(*cluster_, key, timeout).unpin().wait();
}

pending_call routing::unpin(std::string_view key, callback<result<>> done) const {
  return pin_change(*cluster_, key, default_timeout).unpin().then(done);
}

pending_call routing::unpin(std::string_view key, milliseconds timeout,
                            callback<result<>> done) const {
  return pin_change(*cluster_, key, timeout).unpin().then(done);
}

result<> routing::dedicate(std::string_view member, bool dedicated, milliseconds timeout) const {
  return pin_change(*cluster_, {}, timeout).dedicate(member, dedicated).wait();
}

pending_call routing::dedicate(std::string_view member, bool dedicated,
                               callback<result<>> done) const {
  return pin_change(*cluster_, {}, default_timeout).dedicate(member, dedicated).then(done);
}

pending_call routing::dedicate(std::string_view member, bool dedicated, milliseconds timeout,
                               callback<result<>> done) const {
  return pin_change(*cluster_, {}, timeout).dedicate(member, dedicated).then(done);
}

std::string to_string(const pin_status& pin) {
  return base::quoted(pin.key) + " is pinned to " + base::quoted(pin.member) +
         (pin.owner == pin.member ? "" : ", but owned by " + base::quoted(pin.owner));
}

}  // namespace lifering
