// Two copies of Asio: yours, and the one that is compiled into the library.
//
// They have nothing to do with each other while a lifering::cluster has threads of its own, and may
// be of different versions. Where an executor, a completion handler or an io_context passes between
// them, both must be of one version, which is checked while your program compiles.
#pragma once

#include <asio/any_io_executor.hpp>
#include <asio/detail/thread_context.hpp>
#include <asio/strand.hpp>
#include <asio/version.hpp>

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

/// Asio notes for each thread what it runs. About threads that run your io_context, the library
/// asks your copy by these functions.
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

}  // namespace lifering::cluster_detail

#undef LIFERING_TWO_ASIOS
#undef LIFERING_TEXT
#undef LIFERING_TEXT_OF
