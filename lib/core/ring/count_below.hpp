// A search among up to eight sorted numbers that uses no branch.
#pragma once

#include <bit>
#include <cstdint>

#if defined(__SSE2__)
#include <emmintrin.h>
#endif

namespace lifering::ring_detail {

// Counts how many of the first `count` entries are below `sought`. The entries are ascending,
// `count` is at most 8, and eight entries must be readable. There is no branch, because the
// CPU can't predict where a hash falls, and one misprediction costs more than this whole
// function.
inline std::uint32_t count_below(const std::uint32_t* entries, std::uint32_t count,
                                 std::uint32_t sought) noexcept {
#if defined(__SSE2__)
  // SSE2 can only compare signed numbers. Flipping the top bit of both sides makes that comparison
  // give the unsigned order.
  const __m128i flip = _mm_set1_epi32(std::bit_cast<int>(0x8000'0000U));
  const __m128i limit = _mm_xor_si128(_mm_set1_epi32(std::bit_cast<int>(sought)), flip);
  const auto* lanes = reinterpret_cast<const __m128i*>(entries);
  const __m128i low = _mm_cmplt_epi32(_mm_xor_si128(_mm_loadu_si128(lanes), flip), limit);
  const __m128i high = _mm_cmplt_epi32(_mm_xor_si128(_mm_loadu_si128(lanes + 1), flip), limit);
  const __m128i bytes = _mm_packs_epi16(_mm_packs_epi32(low, high), _mm_setzero_si128());
  const auto below = static_cast<std::uint32_t>(_mm_movemask_epi8(bytes));
  // `below` has one bit for each of the eight entries, which is set if the entry is below `sought`.
  // Only the first `count` bits are valid, so we mask out the others before counting.
  return static_cast<std::uint32_t>(std::countr_one(below & ((1U << count) - 1)));
#else
  std::uint32_t below = 0;
  for (std::uint32_t lane = 0; lane < 8; ++lane) {
    below += static_cast<std::uint32_t>((lane < count) & (entries[lane] < sought));
  }
  return below;
#endif
}

}  // namespace lifering::ring_detail
