#!/usr/bin/env bash
# Runs a command with the oldest or the newest dependencies that examples/guide/building.md names.
#
#   with_versions.sh oldest|newest DIRECTORY COMMAND...
#
# They are installed in DIRECTORY once. CMake then finds nothing outside DIRECTORY, so a prefix that the command installs must
# be in there too. Prints the reason and exits with code 77 if the packages cannot be installed.
set -euo pipefail

versions=$1
mkdir -p "$2"
directory=$(realpath "$2")
tools=$directory/tools
shift 2

skip() {
  echo "SKIPPED: $*"
  exit 77
}

# Those of Ubuntu 22.04. It has CLI11 2.1 and toml11 3.7.0, for which the nearest versions stand in. conda-forge's GCC 16 and
# CMake 4.4 can't be installed beside them, so the system's are used.
oldest=(
  boost-cpp=1.74 c-ares=1.18 catch2=2.13.8 cli11=2.3.1 gmp libmicrohttpd=0.9.75 libprotobuf=3.12 libsodium=1.0.18 nlohmann_json=3.10.5
  spdlog=1.9 xxhash=0.8.1
)
newest=(
  gxx_linux-64 cmake ninja pkg-config
  asio c-ares catch2 cli11 cpp-httplib libboost-headers libcurl libgrpc libmicrohttpd libpq libprotobuf libsodium nlohmann_json
  libsqlite spdlog toml11 xxhash zlib
)

# conda-forge lacks Asio 1.18 and toml11 3.7, so they are unpacked from the packages of Debian 11 and 12. apt-get takes
# those from this system's source.
unpack_oldest_headers() {
  local apt=$directory/apt source
  mkdir -p "$apt"/{lists/partial,cache}
  source=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
  printf "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] %s %s main\n" "$source" bullseye "$source" bookworm >"$apt/sources.list"
  local get=(apt-get -qq -o Dir::Etc::SourceList="$apt/sources.list" -o Dir::Etc::SourceParts=- -o Acquire::Languages=none
    -o Dir::State::Lists="$apt/lists" -o Dir::Cache="$apt/cache")
  (cd "$apt" && "${get[@]}" update && "${get[@]}" download libasio-dev/bullseye libtoml11-dev/bookworm &&
    dpkg-deb --extract libasio-dev_*.deb "$directory/asio" && dpkg-deb --extract libtoml11-dev_*.deb "$directory/asio")
}

declare -n packages=$versions
if [[ ! -e $tools/complete ]]; then
  command -v micromamba >/dev/null || skip "micromamba, which installs conda-forge's packages, is not on the PATH"
  rm -rf "$tools"
  micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "${packages[@]}" ||
    skip "micromamba can't install conda-forge's packages here"
  touch "$tools/complete"
fi
if [[ $versions == oldest && ! -e $directory/asio/usr/include/toml.hpp ]]; then
  unpack_oldest_headers || skip "apt-get can't download Asio 1.18 and toml11 3.7 here"
elif [[ $versions == newest ]]; then
  export CXX=$tools/bin/x86_64-conda-linux-gnu-g++
  # conda-forge's cpp-httplib is the header alone, without a file for pkg-config.
  printf '%s\n' "Name: cpp-httplib" "Description: HTTP" "Cflags: -I$tools/include" \
    "Version: $(sed -n 's/#define CPPHTTPLIB_VERSION "\(.*\)"/\1/p' "$tools/include/httplib.h")" >"$tools/lib/pkgconfig/cpp-httplib.pc"
fi

[[ -e $directory/versions.cmake ]] || cat >"$directory/versions.cmake" <<END
list(APPEND CMAKE_PREFIX_PATH "$tools" "$directory/asio/usr")
set(CMAKE_FIND_ROOT_PATH "$directory")
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_INCLUDE ONLY)
set(CMAKE_FIND_ROOT_PATH_MODE_LIBRARY ONLY)
END
export PATH=$tools/bin:$PATH CMAKE_TOOLCHAIN_FILE=$directory/versions.cmake PKG_CONFIG_LIBDIR=$tools/lib/pkgconfig
export LD_RUN_PATH=$tools/lib LIFERING_DEPS=present
exec "$@"
