// Internal. Makes a move-only listener copyable, as std::function requires.
#pragma once

#include <memory>
#include <type_traits>
#include <utility>

namespace lifering::detail {

template <class Function>
concept move_only = !std::is_copy_constructible_v<Function>;

template <class Function>
class shared_function {
 public:
  explicit shared_function(Function given)
      : function_(std::make_shared<Function>(std::move(given))) {}

  template <class Argument>
    requires std::is_invocable_v<Function&, const Argument&>
  void operator()(const Argument& argument) const {
    (*function_)(argument);
  }

 private:
  std::shared_ptr<Function> function_;
};

}  // namespace lifering::detail
