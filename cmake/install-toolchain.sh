#!/usr/bin/env bash
# Makes GCC 16 and CMake 4.4 from conda-forge the defaults of a Debian or Ubuntu container, whose own are older. They build
# with the system's libraries. It requires root and micromamba, and also replaces the system's libstdc++ with a newer one.
#
#   bash cmake/install-toolchain.sh
set -euo pipefail

prefix=/opt/lifering-toolchain
arch=$(uname -m)
install() { micromamba create --yes --quiet --channel conda-forge --prefix "$prefix/$1" "$2"; }

# They are kept apart, since the compiler would otherwise link CMake's copy of libcurl.
install cmake cmake=4.4
install gcc "gxx_impl_linux-${arch/x86_64/64}=16"
ln -sf "$prefix"/cmake/bin/{cmake,cpack,ctest} /usr/local/bin

gcc_directory=$(echo "$prefix"/gcc/lib/gcc/*/16.*)
rm -f "$gcc_directory/specs" # It would put the prefix into each program's library path.
for name in c++ g++ cc gcc; do
  printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "$prefix/gcc/bin/$arch-conda-linux-gnu-$name" >"/usr/local/bin/$name"
  chmod +x "/usr/local/bin/$name"
done
echo "$prefix/gcc/lib" >/etc/ld.so.conf.d/00-lifering-toolchain.conf
ldconfig

# Clang, which the tests install, then uses the same standard library.
mkdir -p /usr/lib/llvm-22/bin
echo "--gcc-install-dir=$gcc_directory" >/usr/lib/llvm-22/bin/clang++.cfg
