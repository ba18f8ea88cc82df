// The application's handler, which takes the place of its server: its calls, and whether it is
// hung.
#pragma once

#include <functional>
#include <lifering/http.hpp>
#include <memory>
#include <optional>
#include <string>

#include "http/driver/connection.hpp"
#include "http/rules/hang_detector.hpp"
#include "http/wire/message.hpp"

namespace lifering::http_detail {

/// The router's side of one call. Only its thread uses it.
struct call_slot {
  wakeup* user = nullptr;  ///< Null once nobody waits.
  bool is_canceled = false;
  std::function<void()> on_cancel{};
  bool has_ended = false;
  std::optional<message> response{};
};

class local_handler {
 public:
  /// A call for whose response somebody waits.
  class awaited_call {
   public:
    /// Calls the handler, and wakes `user` when the call has ended.
    awaited_call(local_handler& owner, std::shared_ptr<const http_request> request,
                 const std::string& key, wakeup& user);
    ~awaited_call();
    awaited_call(const awaited_call&) = delete;
    awaited_call& operator=(const awaited_call&) = delete;

    call_slot* operator->() const noexcept { return slot_.get(); }
    /// Null if the request must be routed again. Requires that the call has ended.
    std::shared_ptr<message> response() const noexcept {
      return slot_->response ? std::shared_ptr<message>(slot_, &*slot_->response) : nullptr;
    }
    /// Lets the handler give up a request that it has not begun, which may end the call.
    void cancel();

   private:
    const std::shared_ptr<call_slot> slot_ = std::make_shared<call_slot>();
  };

  /// `warn` logs a fault of the handler.
  local_handler(event_loop& loop, const http_options& options, hang_detector& hangs,
                wakeup& maintainer, std::function<void(const std::string&)> warn);

  void maintain();
  void disconnect() { probe_.reset(); }

 private:
  friend open_call;

  /// Ends the call with status 500 if `work` throws.
  void guard(call_slot& slot, const std::function<void()>& work);
  /// Takes the response. Without one, the request is routed again.
  void finish(call_slot& slot, http_response* response);
  [[gnu::cold]] void fail(call_slot& slot, const std::string& cause);

  event_loop& loop_;
  const http_options& options_;
  hang_detector& hangs_;
  wakeup& maintainer_;
  const std::function<void(const std::string&)> warn_;
  bool owes_response_ = false;  ///< A call has begun since the last one has ended.
  std::optional<awaited_call> probe_;
  base::time_point probe_deadline_{};
};

}  // namespace lifering::http_detail
