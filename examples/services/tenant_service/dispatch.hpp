// The glue between gRPC and lifering::ownership. It knows nothing about this example's service, so
// you can copy it as it is. Every member must publish its gRPC address as `member::service`.
#pragma once

#include <grpcpp/grpcpp.h>

#include <chrono>
#include <cstddef>
#include <lifering/ownership.hpp>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

/// The process's channel to that address. All threads share it.
inline std::shared_ptr<grpc::Channel> channel_to(const std::string& address) {
  static std::mutex mutex;
  static std::map<std::string, std::shared_ptr<grpc::Channel>> pool;
  const std::lock_guard lock(mutex);
  if (pool.size() > 1000) pool.clear();  // Forgets the addresses of former members.
  auto& channel = pool[address];
  if (channel) return channel;
  // By default gRPC may take two minutes to notice that an instance is back.
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 200);
  channel = grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments);
  return channel;
}

/// Returns `handle(tenure)` if this instance holds the key. Otherwise returns `forward(channel,
/// context)`, which must make the same call on that channel. The call must be idempotent, because
/// it is repeated while the holder is unavailable, up to 100 times or until the client gives up.
grpc::Status dispatch(lifering::ownership& keys, grpc::ServerContext& call, const std::string& key,
                      auto handle, auto forward) {
  const std::size_t hops = call.client_metadata().count("x-hop");
  const auto try_once = [&]() -> grpc::Status {
    const auto entered = keys.enter(key);
    if (!entered) return {grpc::UNAVAILABLE, entered.message};
    const auto& [guard, holder] = entered.value;
    if (guard) {
      const grpc::Status status = handle(*guard);
      return guard->valid() ? status : grpc::Status(grpc::UNAVAILABLE, "the key was lost");
    }
    if (hops >= 4) return {grpc::UNAVAILABLE, "the call was forwarded too often"};
    const auto onward = grpc::ClientContext::FromServerContext(call);
    for (std::size_t hop = 0; hop <= hops; ++hop)
      onward->AddMetadata("x-hop", "1");
    // A frozen holder never answers, so the call needs a deadline of its own.
    onward->set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(2));
    return forward(channel_to(holder->service), onward.get());
  };
  for (int attempts = 1;; ++attempts) {
    const grpc::Status status = try_once();
    const auto code = status.error_code();
    const bool is_temporary =
        code == grpc::UNAVAILABLE || code == grpc::DEADLINE_EXCEEDED || code == grpc::CANCELLED;
    // Only the instance that the client has called repeats, so that attempts don't multiply.
    if (!is_temporary || hops > 0 || attempts == 100 || call.IsCancelled()) return status;
    std::this_thread::sleep_for(std::chrono::milliseconds(attempts));
  }
}
