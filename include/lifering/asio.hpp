// Internal: how executors and completion handlers pass between your copy of Asio and the copy that
// is compiled into the library.
//
// The copies are independent while a lifering::cluster has threads of its own, and may be of
// different versions. Where an executor, a completion handler or an io_context passes between them,
// both must be of one version, which is checked while your program compiles.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/associated_allocator.hpp>
#include <asio/associated_cancellation_slot.hpp>
#include <asio/associated_executor.hpp>
#include <asio/detail/thread_context.hpp>
#include <asio/executor_work_guard.hpp>
#include <asio/post.hpp>
#include <asio/strand.hpp>
#include <asio/version.hpp>
#include <cstddef>
#include <functional>
#include <lifering/config.hpp>
#include <lifering/event.hpp>
#include <string>
#include <system_error>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

// The build of the library says with which version it was made, and defines LIFERING_ASIO_IS_SHARED
// if it couldn't keep its copy apart from yours.
#if !defined(LIFERING_ASIO_VERSION)
#define LIFERING_ASIO_VERSION ASIO_VERSION
#endif
#define LIFERING_TEXT_OF(number) #number
#define LIFERING_TEXT(macro) LIFERING_TEXT_OF(macro)
#define LIFERING_TWO_ASIOS \
  "lifering was built with Asio " LIFERING_TEXT(LIFERING_ASIO_VERSION) \
  ", and this file sees Asio " LIFERING_TEXT(ASIO_VERSION) " (102201 is 1.22.1). "

namespace lifering::cluster_detail {

#if defined(LIFERING_ASIO_IS_SHARED)
static_assert(ASIO_VERSION == LIFERING_ASIO_VERSION,
              LIFERING_TWO_ASIOS "This build of lifering needs the same one in the whole program.");
#endif

/// A template, so that only programs that share an executor with the library are refused.
template <int Yours>
constexpr void require_same_asio() {
  static_assert(Yours == LIFERING_ASIO_VERSION, LIFERING_TWO_ASIOS
                "With two versions, a lifering::cluster must have threads of its own: no executor, "
                "no async_ function, no get_executor().");
}

/// Asio records in thread-local storage which context a thread is running. The library reads the
/// records of your copy through these functions.
struct asio_threads {
  asio::detail::thread_info_base* (*contains)(asio::detail::thread_context*) = nullptr;
  asio::detail::thread_info_base* (*top)() = nullptr;
  bool (*runs)(const asio::strand<asio::any_io_executor>&) = nullptr;

  template <int Yours>
  static asio_threads yours() {
    require_same_asio<Yours>();
    using stack =
        asio::detail::call_stack<asio::detail::thread_context, asio::detail::thread_info_base>;
    return {&stack::contains, &stack::top, [](const asio::strand<asio::any_io_executor>& strand) {
              return strand.running_in_this_thread();
            }};
  }
};

/// The result of an operation such as join() or leave().
struct outcome {
  std::error_code error{};
  std::string reason{};   ///< A message about the error, if there is more to say than its code.
  std::size_t count = 0;  ///< Seeds that answered a join, or peers that acknowledged a leave.
  std::vector<std::string> lagging{};  ///< Members that lacked our ring at the deadline.
  query_result replies{};
};

/// The type-erased receiver of an outcome: a completion handler, or a waiting thread.
class LIFERING_API operation {
 public:
  virtual ~operation() = default;

  /// Called once, from any thread. Must not call the application from within.
  virtual void complete(outcome result) = 0;

  /// Called when the operation begins. `cancel` may be called from any thread, and does nothing
  /// after the completion.
  virtual void on_cancel(std::function<void()> cancel) = 0;
};

/// A completion handler bound to its results, ready to be posted.
template <class Handler, class... Results>
struct posted_completion {
  using allocator_type = asio::associated_allocator_t<Handler>;
  allocator_type get_allocator() const noexcept { return asio::get_associated_allocator(handler); }

  void operator()() {
    asio::get_associated_cancellation_slot(handler).clear();
    std::apply(std::move(handler), std::move(results));
  }

  Handler handler;
  std::tuple<Results...> results;
};

/// An operation that ends by posting an Asio completion handler.
template <class Signature, class Handler>
class handler_operation final : public operation {
 public:
  handler_operation(Handler handler, const asio::any_io_executor& fallback)
      : handler_(std::move(handler)), work_(asio::make_work_guard(handler_, fallback)) {}

  void complete(outcome result) override {
    if constexpr (std::is_same_v<Signature, void(std::error_code)>) {
      post(result.error);
    } else if constexpr (std::is_same_v<Signature, void(std::error_code, std::size_t)>) {
      post(result.error, result.count);
    } else if constexpr (std::is_same_v<Signature, void(std::error_code, query_result)>) {
      post(result.error, std::move(result.replies));
    } else {
      post(result.error, std::move(result.lagging));
    }
    work_.reset();
  }

  void on_cancel(std::function<void()> cancel) override {
    auto slot = asio::get_associated_cancellation_slot(handler_);
    if (slot.is_connected()) {
      slot.assign([cancel = std::move(cancel)](asio::cancellation_type) { cancel(); });
    }
  }

 private:
  template <class... Results>
  void post(Results... results) {
    asio::post(work_.get_executor(), posted_completion<Handler, Results...>{
                                         std::move(handler_), {std::move(results)...}});
  }

  Handler handler_;
  asio::executor_work_guard<asio::associated_executor_t<Handler, asio::any_io_executor>> work_;
};

}  // namespace lifering::cluster_detail

#undef LIFERING_TWO_ASIOS
#undef LIFERING_TEXT
#undef LIFERING_TEXT_OF
