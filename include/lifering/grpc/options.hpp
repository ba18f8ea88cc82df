// The settings of <lifering/grpc.hpp>.
#pragma once

#include <grpcpp/support/channel_arguments.h>

#include <chrono>
#include <string>

namespace lifering {

/// The settings of a grpc_router. Members may have different settings, except for `service`.
struct grpc_options {
  /// The arguments of each channel to a member. Unless you set them, a channel accepts responses of
  /// any size, ignores variables such as `https_proxy`, and gives up an unresponsive connection
  /// after 5 s.
  grpc::ChannelArguments channel_arguments{};

  /// If empty, keys are routed on the cluster ring, and member::service is the gRPC address. If
  /// gRPC is only one of your services, set this to its name in member::services. That entry is
  /// then the gRPC address, and keys are routed on its service ring.
  std::string service{};

  /// How long after its arrival a call may wait for an owner that this member can reach. The call
  /// then fails with UNAVAILABLE. The default is enough for a failed member's keys to move. It
  /// doesn't limit how long a reachable owner may take to respond.
  std::chrono::milliseconds routing_timeout{15000};

  /// How long a member that has left may take to complete its calls. After this time,
  /// grpc_router::run() cancels the calls of its server, and the other members cancel the calls
  /// that they have forwarded to it.
  std::chrono::milliseconds shutdown_timeout{5000};
};

/// When a grpc_router may send a unary call again.
enum class grpc_retry {
  /// Only if the call has certainly not been executed. The call runs at most once.
  if_not_executed,

  /// Also if the owner failed before it responded. The call is sent to at most two members that
  /// fail this way, because it may be what crashes them. Use this for reads. It is not safe for a
  /// write, even an idempotent one: a paused member can still execute the first attempt later, and
  /// overwrite a newer value.
  if_no_response,
};

/// The name of a trailer. If a failed call has this trailer, no member has executed the call, and
/// the client can safely retry it.
inline constexpr const char* grpc_not_executed_trailer = "lifering-not-executed";

/// The name of the request metadata that marks a call as forwarded; see <lifering/grpc.hpp>.
inline constexpr const char* grpc_forwarded_header = "lifering-forwarded";

}  // namespace lifering
