// An array that grows and shrinks at its end, and returns its unused memory to the system.
#pragma once

#include <bit>
#include <cstddef>
#include <vector>

#include "base/containers/pages.hpp"

namespace lifering::cache_detail {

/// Divides the numbers from 0 upwards into *steps* that grow slowly. The first 2^(Precision + 1)
/// steps have one number each. After those, the width doubles every 2^Precision steps.
template <unsigned Precision>
struct growing_steps {
  static constexpr std::size_t step_of(std::size_t number) noexcept {
    const auto doublings = static_cast<std::size_t>(std::bit_width(number >> (Precision + 1)));
    return (doublings << Precision) + (number >> doublings);
  }
  /// The step's lowest number.
  static constexpr std::size_t start_of(std::size_t step) noexcept {
    const std::size_t doublings = step >> Precision == 0 ? 0 : (step >> Precision) - 1;
    return (step - (doublings << Precision)) << doublings;
  }
};

/// Makes AddressSanitizer report any access to these bytes, until unpoison() is called for them.
void poison(const void* bytes, std::size_t size) noexcept;
void unpoison(const void* bytes, std::size_t size) noexcept;

/// Uninitialized slots of one size, which keep their addresses.
///
/// They lie in mapped blocks, each of which enlarges a big stack by at most an eighth. Larger
/// blocks would waste address space, which counts under `ulimit -v` and strict overcommit. Blocks
/// of a fixed size would exceed the kernel's limit on the number of mappings.
class slot_stack {
 public:
  explicit slot_stack(std::size_t slot_size) noexcept;
  slot_stack(slot_stack&&) noexcept = default;
  ~slot_stack() { unmap_from(0); }

  std::size_t slot_size() const noexcept { return slot_size_; }
  std::size_t size() const noexcept { return size_; }
  void* operator[](std::size_t index) const noexcept {
    const std::size_t block = block_of(index);
    return &blocks_[block][(index - start_of(block)) * slot_size_];
  }
  /// Adds a slot at the end, and returns it. Returns null if the system refuses the memory.
  void* push() noexcept;
  void pop() noexcept;

 private:
  using block_steps = growing_steps<3>;

  std::size_t block_of(std::size_t index) const noexcept {
    return block_steps::step_of(index >> first_block_bits_);
  }
  /// The index of the block's first slot.
  std::size_t start_of(std::size_t block) const noexcept {
    return block_steps::start_of(block) << first_block_bits_;
  }
  std::size_t bytes_of(std::size_t block) const noexcept {
    return (start_of(block + 1) - start_of(block)) * slot_size_;
  }
  void unmap_from(std::size_t block) noexcept;

  std::size_t slot_size_;
  int first_block_bits_ = 0;  ///< The first block has 2^first_block_bits_ slots.
  std::size_t size_ = 0;
  std::size_t touched_ = 0;  ///< The largest `size_` since memory was last returned.
  std::vector<base::pages<char>> blocks_;
};

}  // namespace lifering::cache_detail
