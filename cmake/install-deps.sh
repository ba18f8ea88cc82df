#!/usr/bin/env bash
# Installs any missing Debian or Ubuntu packages that are required to build or test lifering.
#
#   cmake/install-deps.sh core           dependencies of the core, the cache, ownership and the balancer
#   cmake/install-deps.sh build          dependencies of the command-line tools, and of all libraries except the PostgreSQL store and the HTTP router
#   cmake/install-deps.sh build http     also the headers of Boost, for the HTTP router
#   cmake/install-deps.sh build test     also the dependencies of the short test suite
#   cmake/install-deps.sh build test all also the dependencies of the full test suite
#   cmake/install-deps.sh build package  dependencies for building the Debian packages, including all libraries
#   cmake/install-deps.sh release        dependencies of tests/release.sh
#   cmake/install-deps.sh kubernetes     dependencies of tests/kubernetes
#
# It installs neither a compiler nor CMake, since those of most distributions are too old. If the ones on the path are, it
# ends with a line that says what to do. With --check, the script installs nothing, and fails if a package is missing.
# If you installed the dependencies in another way, set LIFERING_DEPS=present to skip the check and the installation.
set -euo pipefail

# Where releases differ in a package's name, a|b stands for the first that this one has.
core=(
  binutils libc6-dev ninja-build libasio-dev 'libc-ares-dev|libcares-dev' libprotobuf-dev protobuf-compiler libsodium-dev libspdlog-dev
  'pkg-config|pkgconf'
)
build=("${core[@]}" libxxhash-dev libcli11-dev libcpp-httplib-dev libmicrohttpd-dev libsqlite3-dev libtoml11-dev nlohmann-json3-dev)
build+=('libcurl4-openssl-dev|libcurl4-gnutls-dev')
test=('catch2|libcatch2-dev' ccache mold python3)
all=(
  clang-tidy-22 flake8 git mypy shellcheck
  chromium clang-22 clang-format-22 curl libbenchmark-dev libclang-rt-22-dev prometheus spin
  g++-aarch64-linux-gnu g++-i686-linux-gnu g++-s390x-linux-gnu haproxy iproute2 libfaketime nftables 'nginx-light|nginx' qemu-user
  libnginx-mod-http-lua lua5.3 lua5.4 'luajit2|luajit' wrk
  doxygen doxygen-awesome-css
  gcovr libboost-dev libmemcached-tools memcached python3-pymemcache
  libgrpc++-dev libpq-dev openssl pgbouncer postgresql protobuf-compiler-grpc python3-grpcio python3-protobuf
  firefox-esr python3-websocket python3-yaml
)
packaging=(ca-certificates ccache dpkg-dev file libboost-dev libpq-dev)
release=(
  buildah clang-22 clang-tidy-22 curl debootstrap g++-aarch64-linux-gnu iproute2 libcurl4-openssl-dev libpq-dev nftables postgresql python3 python3-yaml qemu-user
)
# Docker's containerd.io contains runc too. Installing Debian's packages would remove it.
kubernetes=(
  buildah catatonit conntrack 'containerd|containerd.io' containernetworking-plugins libpq-dev openssl postgresql python3 'runc|containerd.io'
)

# The groups `core`, `build` and `test` by the names of Fedora, and of RHEL with EPEL.
core_for_dnf=(
  binutils glibc-devel ninja-build asio-devel c-ares-devel protobuf-devel protobuf-lite-devel protobuf-compiler libsodium-devel
  spdlog-devel pkgconf-pkg-config
)
build_for_dnf=("${core_for_dnf[@]}" xxhash-devel cli11-devel cpp-httplib-devel libcurl-devel libmicrohttpd-devel sqlite-devel json-devel)
build_for_dnf+=(toml11-devel)
test_for_dnf=(catch-devel ccache python3)

log() { echo "lifering: $*" >&2; }

wanted=()
wanted_for_dnf=()
only_check=false
for group in "$@"; do
  case $group in
    --check) only_check=true ;;
    core) wanted+=("${core[@]}") wanted_for_dnf+=("${core_for_dnf[@]}") ;;
    build) wanted+=("${build[@]}") wanted_for_dnf+=("${build_for_dnf[@]}") ;;
    http) wanted+=(libboost-dev) wanted_for_dnf+=(boost-devel) ;;
    test) wanted+=("${test[@]}") wanted_for_dnf+=("${test_for_dnf[@]}") ;;
    all) wanted+=("${all[@]}") ;;
    package) wanted+=("${packaging[@]}") ;;
    release) wanted+=("${release[@]}") ;;
    kubernetes) wanted+=("${kubernetes[@]}") ;;
    *)
      log "unknown package group '$group': expected 'core', 'build', 'http', 'test', 'all', 'package', 'release' or 'kubernetes'."
      exit 2
      ;;
  esac
done

if [[ ${LIFERING_DEPS:-} == present ]]; then
  exit 0
fi

# is_at_least MINIMUM VERSION
is_at_least() { [[ -n $2 ]] && printf '%s\n' "$1" "$2" | sort --version-sort --check=quiet; }

check_toolchain() {
  local compiler=${CXX:-c++} gcc clang cmake
  # shellcheck disable=SC2086 # CXX may have arguments.
  read -r gcc clang < <($compiler -E -P -x c++ - 2>/dev/null <<<'__GNUC__ __clang_major__' | tail -n 1) || true
  cmake=$(cmake --version 2>/dev/null | sed -n 's/^cmake version //p') || true
  local found="$compiler is GCC ${gcc:-}" minimum=16 major=${gcc:-}
  [[ ${clang:-} != [0-9]* ]] || found="$compiler is Clang $clang" minimum=22 major=$clang
  [[ -n $major ]] || found="$compiler is missing"
  is_at_least "$minimum" "$major" && is_at_least 4.4 "$cmake" && return
  log "$found, and cmake is ${cmake:-missing}, but the build requires GCC 16 or Clang 22, and CMake 4.4: put those first on the" \
    "PATH or set CXX, or in a container with micromamba, run 'bash $(dirname "$0")/install-toolchain.sh'."
}
$only_check || trap check_toolchain EXIT

if ! command -v apt-get >/dev/null || ! command -v dpkg-query >/dev/null; then
  if ((${#wanted_for_dnf[@]} > 0)) && rpm --query --whatprovides "${wanted_for_dnf[@]}" &>/dev/null; then
    exit 0
  fi
  log "cannot install dependencies automatically: apt-get or dpkg-query was not found."
  ((${#wanted_for_dnf[@]} == 0)) || log "On Fedora or RHEL, run: sudo dnf install ${wanted_for_dnf[*]}"
  log "On other systems, install the equivalents of these Debian packages: ${wanted[*]%%|*}."
  log "Then rerun the command with LIFERING_DEPS=present to skip this check."
  exit 1
fi

missing=()
for package in "${wanted[@]}"; do
  statuses=$(dpkg-query --show --showformat=' ${db:Status-Status} ' ${package//|/ } 2>/dev/null || true)
  if [[ $statuses != *" installed "* ]]; then
    missing+=("$package")
  fi
done
if ((${#missing[@]} == 0)); then
  exit 0
elif $only_check; then
  exit 1
fi

as_root=()
if ((EUID != 0)); then
  if ! command -v sudo >/dev/null; then
    log "cannot install missing packages: not running as root, and sudo was not found. Missing packages: ${missing[*]%%|*}."
    log "As root, run: apt-get update && apt-get install ${missing[*]%%|*}"
    exit 1
  fi
  as_root=(sudo)
fi

log "installing missing packages with ${as_root[*]:+sudo }apt-get: ${missing[*]%%|*}"
# RUNLEVEL=1: no service is started that comes with a package, such as the proxies that tests start themselves.
apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get -q -o DPkg::Lock::Timeout=300)
"${apt[@]}" update

# One query covers all packages, since each takes seconds where apt keeps no index, as in container images.
candidates=$(LC_ALL=C apt-cache -o APT::Cmd::Pattern-Only=true policy ${missing[*]//|/ } |
  awk -F: '/^[^ ]/ { name = $1 } /^ +Candidate: [0-9]/ { printf " %s ", name }')
available=()
for package in "${missing[@]}"; do
  for name in ${package//|/ }; do
    if [[ $candidates == *" $name "* ]]; then
      available+=("$name")
      continue 2
    fi
  done
  log "package ${package//|/ or } is not available in this distribution; components and tests that require it will be skipped."
done
"${apt[@]}" install --yes --no-install-recommends "${available[@]}"
