// MD5, implemented as RFC 1321 describes it.
#include "compat/hashes/md5.hpp"

#include <algorithm>
#include <bit>
#include <cstddef>

namespace lifering::compat {
namespace {

constexpr std::size_t block_size = 64;

// The constant of step i is floor(2^32 * |sin(i + 1)|).
constexpr std::array<std::uint32_t, 64> md5_sines{
    0xd76a'a478U, 0xe8c7'b756U, 0x2420'70dbU, 0xc1bd'ceeeU, 0xf57c'0fafU, 0x4787'c62aU,
    0xa830'4613U, 0xfd46'9501U, 0x6980'98d8U, 0x8b44'f7afU, 0xffff'5bb1U, 0x895c'd7beU,
    0x6b90'1122U, 0xfd98'7193U, 0xa679'438eU, 0x49b4'0821U, 0xf61e'2562U, 0xc040'b340U,
    0x265e'5a51U, 0xe9b6'c7aaU, 0xd62f'105dU, 0x0244'1453U, 0xd8a1'e681U, 0xe7d3'fbc8U,
    0x21e1'cde6U, 0xc337'07d6U, 0xf4d5'0d87U, 0x455a'14edU, 0xa9e3'e905U, 0xfcef'a3f8U,
    0x676f'02d9U, 0x8d2a'4c8aU, 0xfffa'3942U, 0x8771'f681U, 0x6d9d'6122U, 0xfde5'380cU,
    0xa4be'ea44U, 0x4bde'cfa9U, 0xf6bb'4b60U, 0xbebf'bc70U, 0x289b'7ec6U, 0xeaa1'27faU,
    0xd4ef'3085U, 0x0488'1d05U, 0xd9d4'd039U, 0xe6db'99e5U, 0x1fa2'7cf8U, 0xc4ac'5665U,
    0xf429'2244U, 0x432a'ff97U, 0xab94'23a7U, 0xfc93'a039U, 0x655b'59c3U, 0x8f0c'cc92U,
    0xffef'f47dU, 0x8584'5dd1U, 0x6fa8'7e4fU, 0xfe2c'e6e0U, 0xa301'4314U, 0x4e08'11a1U,
    0xf753'7e82U, 0xbd3a'f235U, 0x2ad7'd2bbU, 0xeb86'd391U,
};

/// One of MD5's four rounds. Each of its sixteen steps mixes in one word of the block, starting at
/// word `first` and advancing by `stride`. The loop does four steps at a time, with the four state
/// words passed in rotating order, so that they need not be swapped.
template <std::size_t Round, class Mix>
void md5_round(std::array<std::uint32_t, 4>& words, const std::array<std::uint32_t, 16>& input,
               std::size_t first, std::size_t stride, std::array<int, 4> rotations,
               Mix mix) noexcept {
  auto [a, b, c, d] = words;
  const auto step = [&](std::size_t i, std::uint32_t& to, std::uint32_t x, std::uint32_t y,
                        std::uint32_t z) {
    to += mix(x, y, z) + md5_sines[16 * Round + i] + input[(first + stride * i) % 16];
    to = x + std::rotl(to, rotations[i % 4]);
  };
  for (std::size_t i = 0; i < 16; i += 4) {
    step(i, a, b, c, d);
    step(i + 1, d, a, b, c);
    step(i + 2, c, d, a, b);
    step(i + 3, b, c, d, a);
  }
  words = {a, b, c, d};
}

void md5_block(std::array<std::uint32_t, 4>& words, const char* block) noexcept {
  using word = std::uint32_t;
  std::array<word, 16> input{};
  const auto byte = [block](std::size_t at) { return word{static_cast<unsigned char>(block[at])}; };
  for (std::size_t i = 0; i < input.size(); ++i) {
    input[i] = byte(4 * i) | byte(4 * i + 1) << 8 | byte(4 * i + 2) << 16 | byte(4 * i + 3) << 24;
  }
  auto next = words;
  md5_round<0>(next, input, 0, 1, {7, 12, 17, 22},
               [](word x, word y, word z) { return (x & y) | (~x & z); });
  md5_round<1>(next, input, 1, 5, {5, 9, 14, 20},
               [](word x, word y, word z) { return (x & z) | (y & ~z); });
  md5_round<2>(next, input, 5, 3, {4, 11, 16, 23},
               [](word x, word y, word z) { return x ^ y ^ z; });
  md5_round<3>(next, input, 0, 7, {6, 10, 15, 21},
               [](word x, word y, word z) { return y ^ (x | ~z); });
  for (std::size_t i = 0; i < words.size(); ++i) {
    words[i] += next[i];
  }
}

}  // namespace

std::array<std::uint32_t, 4> md5_words(std::string_view bytes) noexcept {
  std::array<std::uint32_t, 4> words{0x6745'2301U, 0xefcd'ab89U, 0x98ba'dcfeU, 0x1032'5476U};
  const std::uint64_t bits = std::uint64_t{bytes.size()} * 8;
  for (; bytes.size() >= block_size; bytes.remove_prefix(block_size)) {
    md5_block(words, bytes.data());
  }
  // The padding: after the remaining bytes come a one bit and zeros, and the last eight bytes of
  // the block hold the message's length.
  std::array<char, 2 * block_size> last{};
  *std::copy(bytes.begin(), bytes.end(), last.begin()) = static_cast<char>(0x80);
  const std::size_t size = bytes.size() + 9 <= block_size ? block_size : 2 * block_size;
  for (std::size_t i = 0; i < 8; ++i) {
    last[size - 8 + i] = static_cast<char>(bits >> (8 * i));
  }
  for (std::size_t at = 0; at < size; at += block_size) {
    md5_block(words, last.data() + at);
  }
  return words;
}

}  // namespace lifering::compat
