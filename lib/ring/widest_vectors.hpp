// Runs a function with AVX2 if the processor has it, even if the build targets older processors.
#pragma once

namespace lifering::ring_detail {

#if defined(__x86_64__)
template <auto Kernel>
__attribute__((target("avx2"))) auto with_avx2(auto&... arguments) noexcept {
  return Kernel(arguments...);
}
#endif

/// Calls `Kernel`, which must be `always_inline` and use the compiler's generic vector types. It is
/// then compiled once for each set of instructions.
template <auto Kernel>
auto with_widest_vectors(auto&&... arguments) noexcept {
#if defined(__x86_64__)
  static const bool has_avx2 = (__builtin_cpu_init(), __builtin_cpu_supports("avx2"));
  if (has_avx2) return with_avx2<Kernel>(arguments...);
#endif
  return Kernel(arguments...);
}

}  // namespace lifering::ring_detail
