// How lifering reports errors:
//
//   - Errors caused by the network, a peer, a client or a file are returned as a `result`. Examples
//     are an unresponsive seed and an empty key.
//   - Programming errors, such as an invalid option, are thrown as std::system_error. A function
//     aborts instead only where its documentation says so. cluster::start() and
//     options_from_environment() also throw for an address or a file that they can't use.
//
// Either way you get a code to compare with `errc`, and a message that includes the invalid value.
//
//     if (const auto joined = cluster.join({"10.0.0.1:7946"}); !joined) {
//       if (joined.error != lifering::errc::no_seed_responded) std::cerr << joined.message << '\n';
//     }
#pragma once

#include <lifering/detail/config.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace lifering {

/// The error codes. Use may_have_taken_effect() to decide whether a failed call is safe to retry.
///
/// Each code also compares equal to one standard condition, so a service can map classes of errors
/// to its own status codes:
///
/// | `std::errc`                      | Codes                                                    |
/// | -------------------------------- | -------------------------------------------------------- |
/// | `invalid_argument`               | invalid_, empty_, _too_long, _too_large, too_many_points |
/// |                                  | and idempotency_key_reused                               |
/// | `no_such_file_or_directory`      | not_found, unknown_member, unknown_node                  |
/// | `file_exists`                    | duplicate_node, name_in_use, pin_conflict                |
/// | `resource_unavailable_try_again` | busy                                                     |
/// | `no_buffer_space`                | too_many_claims, too_many_members, too_many_rings        |
/// | `timed_out`                      | timed_out, no_seed_responded                             |
/// | `operation_canceled`             | canceled                                                 |
/// | `host_unreachable`               | unreachable                                              |
/// | `not_connected`                  | not_started, stopped                                     |
/// | `already_connected`              | already_started                                          |
/// | `address_in_use`                 | address_in_use                                           |
/// | `permission_denied`              | wrong_cluster and the other wrong_ codes                 |
/// | `protocol_error`                 | not_a_member, not_listening                              |
/// | `resource_deadlock_would_occur`  | would_deadlock                                           |
/// | `io_error`                       | All other codes, such as keys_lost                       |
enum class errc {
  // Invalid arguments and options.
  empty_name = 1,       ///< A member or node needs a name.
  name_too_long,        ///< See member::name for the limit.
  empty_cluster_id,     ///< A cluster id is required.
  cluster_id_too_long,  ///< See options::cluster for the limit.
  zone_too_long,        ///< See member::zone for the limit.
  service_too_long,     ///< See member::service and service_map for the limits.
  metadata_too_large,   ///< See member::metadata for the limit.
  message_too_large,    ///< A message, key or value is too large.
  invalid_address,      ///< Not an address that a member can have.
  invalid_seed,         ///< Not `HOST:PORT`, `HOST`, `[IPV6]:PORT`, `srv:SERVICE`.
  invalid_weight,       ///< A number that `weight` can't hold.
  invalid_option,       ///< An option is out of range, or conflicts with another option.
  invalid_placement,    ///< An unknown placement, or one with impossible parameters.
  too_many_points,      ///< The hash ring would need too many points (virtual nodes).
  duplicate_node,       ///< The ring holds a node of that name already.
  unknown_node,         ///< The ring holds no node of that name.
  empty_key,            ///< An empty key has no owner.
  unknown_member,       ///< No member of that name is known.
  not_found,            ///< A cache key has no value, or a tenant's stored response is gone.

  // The state of the cluster object.
  not_started,      ///< `start()` has not been called.
  already_started,  ///< `start()` was called before.
  stopped,          ///< The object was stopped or destroyed, or the member has left.
  busy,             ///< A queue is full or a limit is reached; try again later.
  would_deadlock,   ///< The call would block the thread that has to do its work.

  // The network.
  address_in_use,     ///< Another process holds the port. Nothing was opened.
  no_seed_responded,  ///< No seed responded in time; the member keeps trying.
  timed_out,          ///< The deadline passed before the operation was complete.
  canceled,           ///< The caller or `stop()` ended the operation.
  unreachable,        ///< The connection was refused, or there is no route to the host.
  not_a_member,       ///< The process at that address uses a different protocol.

  // A seed rejected the join. The member stays alone and keeps trying.
  wrong_cluster,     ///< The seed belongs to another cluster.
  wrong_version,     ///< The seed uses an incompatible protocol version.
  wrong_placement,   ///< The seed has different `options::placement`.
  name_in_use,       ///< A running member, or a local component, already has this name.
  too_many_members,  ///< The cluster is at its limit of members.
  wrong_key,         ///< No encryption key is shared, or only one side encrypts.

  // A member rejected a message.
  not_listening,  ///< The receiving application has no message listener.

  // Pins, claims and service rings.
  invalid_claim,    ///< A pinned key's length or a claimed segment's number is out of range.
  too_many_claims,  ///< The member has no room for more pins or claims; see ring_claims.
  pin_conflict,     ///< The key, or one in the same slice of the ring, is pinned elsewhere.
  too_many_rings,   ///< The limit of service rings is reached; see cluster::ring().

  // Ownership.
  keys_lost,  ///< The member has left, but had to drop the state of some keys without storing it.

  // Tenants.
  idempotency_key_reused,  ///< The idempotency key was already used for a different request.

  // Transports.
  wrong_transport,  ///< The peer uses a different transport, or the transport rejected it.

  // Failures of a tenant's own code.
  internal_error,     ///< A tenant's function threw an exception, or misused reject().
  undecodable_state,  ///< The tenant's stored state could not be decoded.
};

/// The category of errc, named "lifering".
LIFERING_API const std::error_category& error_category() noexcept;

/// Makes errc convertible to std::error_code.
inline std::error_code make_error_code(errc e) noexcept {
  return {static_cast<int>(e), error_category()};
}

/// The general description of an error code, such as "deadline exceeded".
inline std::string to_string(errc code) {
  return make_error_code(code).message();
}

/// Whether a call that returned this error may have taken effect, or may still do so later. If not,
/// the call has changed nothing, as after `busy` or an invalid argument. Otherwise, as after
/// `timed_out`, retry only an idempotent call. It is true for success, and for any code that is not
/// an `errc`. For a tenant's rejection, which is never applied, see tenants::is_rejection().
LIFERING_API bool may_have_taken_effect(std::error_code error) noexcept;

/// An invalid setting, as a `validate()` function reports it. Using the setting would throw this
/// code and text.
struct problem {
  errc code{};       ///< The kind of problem.
  std::string text;  ///< An error message that states the invalid value and what was expected.
};

inline std::string to_string(const problem& found) {
  return found.text;
}

/// Throws std::system_error if there is a problem. The exception's what() is the problem's text.
LIFERING_API void throw_if(const std::optional<problem>& found);

template <class Value = void>
struct result;

/// The outcome of an operation that can fail. It converts to true on success.
template <>
struct [[nodiscard]] result<void> {
  std::error_code error{};  ///< Empty on success. Usually an `errc`, otherwise a system error.
  std::string message{};    ///< Explains the error to a person. Empty on success.

  /// True on success.
  explicit operator bool() const noexcept { return !error; }

  /// Throws std::system_error if there is an error. The exception's what() is `message`.
  LIFERING_API void or_throw() const;
};

/// An outcome with a value, besides `error` and `message`. After an error, the value is a partial
/// result or default-constructed.
template <class Value>
struct [[nodiscard]] result : result<void> {
  Value value{};  ///< What the operation has produced.

  /// Returns the value on success, and otherwise throws std::system_error.
  Value or_throw() const& {
    result<void>::or_throw();
    return value;
  }
  Value or_throw() && {
    result<void>::or_throw();
    return std::move(value);
  }
};

/// "ok", or the error message.
inline std::string to_string(const result<>& outcome) {
  return outcome ? "ok" : outcome.message;
}

}  // namespace lifering

template <>
struct std::is_error_code_enum<lifering::errc> : std::true_type {};
