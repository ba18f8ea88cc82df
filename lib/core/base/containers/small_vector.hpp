// A vector that allocates no memory while it has only a few elements.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <initializer_list>
#include <vector>

namespace lifering::base {

/// The part of std::vector's interface that we need, for values that are cheap to copy. Up to
/// `InlineSize` elements are stored in the object itself. A moved-from object has unspecified
/// elements.
template <class T, std::size_t InlineSize>
class small_vector {
 public:
  using value_type = T;

  small_vector() = default;
  small_vector(std::initializer_list<T> values) {
    for (const T& each : values)
      push_back(each);
  }

  std::size_t size() const noexcept { return spilled_.empty() ? inline_size_ : spilled_.size(); }
  bool empty() const noexcept { return size() == 0; }
  T* begin() noexcept { return spilled_.empty() ? inline_.data() : spilled_.data(); }
  const T* begin() const noexcept { return spilled_.empty() ? inline_.data() : spilled_.data(); }
  T* end() noexcept { return begin() + size(); }
  const T* end() const noexcept { return begin() + size(); }
  const T& operator[](std::size_t index) const noexcept { return begin()[index]; }

  T& emplace_back() {
    if (inline_size_ < InlineSize) return inline_[inline_size_++];
    if (spilled_.empty()) spilled_.assign(inline_.begin(), inline_.end());
    return spilled_.emplace_back();
  }
  void push_back(T value) { emplace_back() = value; }

  friend bool operator==(const small_vector& a, const small_vector& b) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end());
  }

 private:
  std::size_t inline_size_ = 0;
  std::array<T, InlineSize> inline_{};
  std::vector<T> spilled_;  ///< All elements if they don't fit into `inline_`, and otherwise empty.
};

}  // namespace lifering::base
