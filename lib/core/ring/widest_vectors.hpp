// Runs a function with AVX2 if the CPU has it, even if the build targets older CPUs.
#pragma once

namespace lifering::ring_detail {

#if defined(__x86_64__)
template <auto Kernel>
__attribute__((target("avx2"))) auto with_avx2(auto&... arguments) noexcept {
  return Kernel(arguments...);
}
#endif

/// Calls the function `Kernel` in a version compiled for AVX2 if the CPU has that, and
/// otherwise in the normal version. For the compiler to make both, `Kernel` must be `always_inline`
/// and use generic vector types.
template <auto Kernel>
auto with_widest_vectors(auto&&... arguments) noexcept {
#if defined(__x86_64__)
  static const bool has_avx2 = (__builtin_cpu_init(), __builtin_cpu_supports("avx2"));
  if (has_avx2) return with_avx2<Kernel>(arguments...);
#endif
  return Kernel(arguments...);
}

}  // namespace lifering::ring_detail
