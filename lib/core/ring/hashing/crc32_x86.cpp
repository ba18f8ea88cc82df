// CRC-32 by carry-less multiplication on x86-64. It follows Gopal et al., "Fast CRC Computation for
// Generic Polynomials Using PCLMULQDQ Instruction" (Intel, 2009), in the variant for bit-reflected
// data.
//
// The CRC treats a message as a polynomial, whose first byte holds the highest powers, and computes
// its remainder modulo a fixed polynomial. Leading zero bytes don't change that remainder. So a key
// of up to 16 bytes is padded with zeros in front, and reduced in one register. For a longer key we
// first take in so many bytes that only whole blocks of 16 bytes remain.
#if defined(__x86_64__)

#include <immintrin.h>

#include <array>

#include "ring/hashing/crc32.hpp"
#include "ring/hashing/crc32_table.hpp"

#define LIFERING_TARGET_FOLD __attribute__((target("pclmul,ssse3,sse4.1")))
#define LIFERING_INLINE __attribute__((always_inline)) inline

namespace lifering::ring_detail {

namespace {

// Computes x^n modulo the polynomial, bit-reflected. The result is shifted left by one bit, because
// the carry-less product of two reflected numbers comes out one bit too low.
constexpr long long power_of_x(unsigned n) {
  std::uint32_t value = 0x8000'0000U;
  for (; n > 0; --n) {
    value = (value >> 1) ^ ((value & 1) != 0 ? crc32_polynomial : 0);
  }
  return static_cast<long long>(value) << 1;
}
static_assert(power_of_x(64) == 0x1'63cd'6124, "as in the paper");

// "Folding" replaces a 16-byte block by a value that can be XORed into the block `bits` bits later
// without changing the CRC. These two functions give the constants by which the block's first and
// second half are multiplied for that.
constexpr long long first_half_multiplier(unsigned bits) {
  return power_of_x(bits + 32);
}
constexpr long long second_half_multiplier(unsigned bits) {
  return power_of_x(bits - 32);
}
static_assert(first_half_multiplier(512) == 0x1'5444'2bd4 &&
                  second_half_multiplier(512) == 0x1'c6e4'1596,
              "as in the paper");

constexpr std::uint64_t polynomial = 0x1'db71'0641;  // Bit-reflected, including its 33rd bit.

// The inverse of the reflected polynomial: their carry-less product is 1 modulo x^64.
constexpr std::uint64_t inverse = [] {
  std::uint64_t result = 0;
  std::uint64_t product = 0;
  for (unsigned bit = 0; bit < 64; ++bit) {
    if (((product >> bit) & 1) != (bit == 0 ? 1 : 0)) {
      result |= std::uint64_t{1} << bit;
      product ^= polynomial << bit;
    }
  }
  return result;
}();

// For each key length up to 16, the value to XOR into the plain polynomial remainder to get the
// CRC-32. It accounts for CRC-32 starting from all ones and inverting its result, whose combined
// effect depends only on the length.
constexpr auto length_corrections = [] {
  std::array<std::uint32_t, 17> result{};
  std::uint32_t state = ~std::uint32_t{0};
  for (auto& value : result) {
    value = ~state;
    state = crc32_byte(state, 0);
  }
  return result;
}();

// Masks for the byte shuffle instruction. The 16 bytes at offset m move the first m bytes of a
// register to its end, with zeros before them. The 16 bytes at offset 16 + m drop the first m
// bytes, and fill the end with zeros.
alignas(64) constexpr auto shift_masks = [] {
  std::array<char, 48> result{};
  for (std::size_t i = 0; i < result.size(); ++i) {
    result[i] = i >= 16 && i < 32 ? static_cast<char>(i - 16) : static_cast<char>(-128);
  }
  return result;
}();

LIFERING_TARGET_FOLD LIFERING_INLINE __m128i load(const char* bytes) {
  return _mm_loadu_si128(reinterpret_cast<const __m128i*>(bytes));
}

// Shifts the bytes of a register, using the mask at `offset` in `shift_masks`.
LIFERING_TARGET_FOLD LIFERING_INLINE __m128i shift_bytes(__m128i value, std::size_t offset) {
  return _mm_shuffle_epi8(value, load(shift_masks.data() + offset));
}

// Merges the 16-byte block `value` into the later block `next`, without changing the message's CRC.
LIFERING_TARGET_FOLD LIFERING_INLINE __m128i fold(__m128i value, __m128i multipliers,
                                                  __m128i next) {
  return _mm_xor_si128(_mm_xor_si128(_mm_clmulepi64_si128(value, multipliers, 0x00),
                                     _mm_clmulepi64_si128(value, multipliers, 0x11)),
                       next);
}

// Computes the remainder R of a reflected 96-bit polynomial W, where W = Q * P + R and P is the
// CRC's polynomial. In reflected form R lies in the top 32 bits, so the low 64 bits of W equal
// those of Q * P. Multiplying them by the inverse of P gives Q, and a second multiplication gives
// R. The usual Barrett reduction would need three multiplications.
LIFERING_TARGET_FOLD LIFERING_INLINE std::uint32_t remainder(__m128i value) {
  const __m128i constants =
      _mm_set_epi64x(static_cast<long long>(polynomial), static_cast<long long>(inverse));
  const __m128i multiple =
      _mm_clmulepi64_si128(_mm_clmulepi64_si128(value, constants, 0x00), constants, 0x10);
  return static_cast<std::uint32_t>(_mm_extract_epi32(_mm_xor_si128(value, multiple), 2));
}

// Reduces the last 16-byte block to 32 bits. As the definition of a CRC requires, the block is
// first extended by 32 zero bits.
LIFERING_TARGET_FOLD LIFERING_INLINE std::uint32_t reduce(__m128i value) {
  const __m128i multiplier = _mm_cvtsi64_si128(second_half_multiplier(128));
  return remainder(
      _mm_xor_si128(_mm_clmulepi64_si128(value, multiplier, 0x00), _mm_srli_si128(value, 8)));
}

// The CRC of a whole key of up to 16 bytes. It uses loads that overlap each other, so that it never
// reads outside the key.
LIFERING_TARGET_FOLD LIFERING_INLINE std::uint32_t crc_of_short_key(const char* bytes,
                                                                    std::size_t size) {
  if (size >= 8) {
    const auto early = load_little_endian<std::uint64_t>(bytes);
    const auto late = load_little_endian<std::uint64_t>(bytes + size - 8);
    // We shift twice by half the distance, because a single shift by 64 bits is undefined.
    const auto half = static_cast<unsigned>(4 * (16 - size));
    const __m128i value =
        // NOLINTNEXTLINE(bugprone-misplaced-widening-cast): only the sign changes.
        _mm_set_epi64x(static_cast<long long>(late), static_cast<long long>(early << half << half));
    return reduce(value) ^ length_corrections[size];
  }
  if (size >= 4) {
    const std::uint64_t early = load_little_endian<std::uint32_t>(bytes);
    const std::uint64_t late = load_little_endian<std::uint32_t>(bytes + size - 4);
    const std::uint64_t value = (late << 32) | ((early << (8 * (8 - size))) & 0xffff'ffffU);
    return remainder(_mm_cvtsi64_si128(static_cast<long long>(value))) ^ length_corrections[size];
  }
  std::uint32_t state = ~std::uint32_t{0};
  for (std::size_t i = 0; i < size; ++i) {
    state = crc32_byte(state, static_cast<unsigned char>(bytes[i]));
  }
  return ~state;
}

// The state of a CRC computation in progress. `value` is one 16-byte block with the same CRC as all
// bytes before `next`. `carry` is the part of the initial CRC that didn't fit in the first block,
// and must be XORed into the block at `next`. `bytes_left` is a multiple of 16.
struct fold_state {
  __m128i value;
  __m128i carry;
  const char* next;
  std::size_t bytes_left;
};

// Starts the CRC of a message of more than 16 bytes. It consumes the first 1 to 16 bytes, so that
// the rest is a whole number of 16-byte blocks.
LIFERING_TARGET_FOLD LIFERING_INLINE fold_state begin_folding(std::uint32_t crc, const char* bytes,
                                                              std::size_t size) {
  const std::size_t leading = ((size - 1) & 15) + 1;
  const __m128i start = _mm_cvtsi32_si128(static_cast<int>(~crc));
  return {shift_bytes(_mm_xor_si128(load(bytes), start), leading), shift_bytes(start, 16 + leading),
          bytes + leading, size - leading};
}

// Processes the remaining 16-byte blocks one by one, and returns the CRC.
LIFERING_TARGET_FOLD LIFERING_INLINE std::uint32_t finish_folding(fold_state p) {
  const __m128i by_1 = _mm_set_epi64x(second_half_multiplier(128), first_half_multiplier(128));
  for (; p.bytes_left != 0; p.bytes_left -= 16, p.next += 16) {
    p.value = fold(p.value, by_1, _mm_xor_si128(load(p.next), p.carry));
    p.carry = _mm_setzero_si128();
  }
  return ~reduce(p.value);
}

// Folds four independent blocks in each step, so that the CPU need not wait for the result of
// one multiplication before it starts the next.
LIFERING_TARGET_FOLD LIFERING_INLINE fold_state fold_four_at_a_time(fold_state p) {
  if (p.bytes_left < 112) {
    return p;
  }
  const __m128i by_4 = _mm_set_epi64x(second_half_multiplier(512), first_half_multiplier(512));
  const __m128i by_1 = _mm_set_epi64x(second_half_multiplier(128), first_half_multiplier(128));
  __m128i a = p.value;
  __m128i b = _mm_xor_si128(load(p.next), p.carry);
  __m128i c = load(p.next + 16);
  __m128i d = load(p.next + 32);
  p.next += 48;
  p.bytes_left -= 48;
  for (; p.bytes_left >= 64; p.bytes_left -= 64, p.next += 64) {
    a = fold(a, by_4, load(p.next));
    b = fold(b, by_4, load(p.next + 16));
    c = fold(c, by_4, load(p.next + 32));
    d = fold(d, by_4, load(p.next + 48));
  }
  return {fold(fold(fold(a, by_1, b), by_1, c), by_1, d), _mm_setzero_si128(), p.next,
          p.bytes_left};
}

LIFERING_TARGET_FOLD std::uint32_t crc_of(std::uint32_t crc, const char* bytes, std::size_t size) {
  if (size <= 16) {
    return crc == 0 ? crc_of_short_key(bytes, size) : crc32_sliced.run(crc, bytes, size);
  }
  return finish_folding(fold_four_at_a_time(begin_folding(crc, bytes, size)));
}

LIFERING_TARGET_FOLD void clmul_crc_of_keys(const std::string_view* keys, std::size_t count,
                                            std::uint32_t* crcs) {
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t size = keys[i].size();
    crcs[i] = size <= 16 ? crc_of_short_key(keys[i].data(), size) : crc_of(0, keys[i].data(), size);
  }
}

LIFERING_TARGET_FOLD std::uint32_t clmul_crc_of_key(std::string_view key) {
  return key.size() <= 16 ? crc_of_short_key(key.data(), key.size())
                          : crc_of(0, key.data(), key.size());
}

// Whether the CPU has carry-less multiplication and the other instructions used here.
bool has_clmul() noexcept {
  __builtin_cpu_init();
  return __builtin_cpu_supports("pclmul") && __builtin_cpu_supports("ssse3") &&
         __builtin_cpu_supports("sse4.1");
}

}  // namespace

constinit const crc32_implementation crc32_x86{"pclmulqdq", crc_of, clmul_crc_of_key,
                                               clmul_crc_of_keys, has_clmul};

}  // namespace lifering::ring_detail

#endif  // __x86_64__
