#include "http/wire/buffers.hpp"

#include <cstddef>
#include <vector>

namespace lifering::http_detail {
namespace {

constexpr std::size_t min_spare_size = std::size_t{4} << 10;
constexpr std::size_t max_spare_size = std::size_t{256} << 10;
constexpr std::size_t max_spares = 32;

/// Each router has its own thread, so these belong to one router.
thread_local std::vector<std::string> spares;

}  // namespace

void reserve_bytes(std::string& out, std::size_t more) {
  if (out.capacity() < min_spare_size && more >= min_spare_size && !spares.empty()) {
    out.swap(spares.back().assign(out));
    spares.pop_back();
  }
  out.reserve(out.size() + more);
}

void append_bytes(std::string& out, std::string_view bytes) {
  if (bytes.size() >= min_spare_size) reserve_bytes(out, bytes.size());
  out += bytes;
}

void release(std::string& buffer) {
  const bool fits = buffer.capacity() >= min_spare_size && buffer.capacity() <= max_spare_size;
  if (fits && spares.size() < max_spares) spares.emplace_back().swap(buffer);
  std::string().swap(buffer);
}

}  // namespace lifering::http_detail
