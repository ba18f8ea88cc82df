#!/usr/bin/env bash
# Installs the Debian packages, and follows the tutorial with them. tests/release.sh runs this in a container that has a bare Debian,
# and in /lifering the packages, examples and tests, but neither the library's sources nor its headers.
set -euo pipefail

install() { DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends "$@" >/dev/null; }
apt-get update -qq

# Each package must bring what it needs, so each is tried before anything else could bring that.
install /lifering/packages/lifering_*.deb
for program in lifering lifering-agent lifering-cache; do
  "$program" --version
done
test -f /usr/share/lifering/deploy/alerts.yml
test -f /usr/share/lifering/proxies/lifering/haproxy.lua

install /lifering/packages/liblifering-dev_*.deb ca-certificates g++ make pkg-config
bash /lifering/install-toolchain.sh
mkdir /components && cd /components
cat >CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 4.4)
project(components LANGUAGES CXX)
set(components balancer cache client compat control etcd kubernetes ownership postgres testing)
find_package(lifering REQUIRED COMPONENTS ${components})
list(TRANSFORM components PREPEND lifering::)
add_executable(components components.cpp)
target_link_libraries(components PRIVATE ${components})
END
cat >components.cpp <<'END'
#include <lifering/cluster.hpp>
#include <lifering/ownership/etcd.hpp>
#include <lifering/ownership/kubernetes.hpp>
#include <lifering/ownership/postgres.hpp>

int main() {
  const auto in_postgres = lifering::postgres_lease_store("dbname=shop");
  const auto in_kubernetes =
      lifering::kubernetes_lease_store({.server = "https://localhost", .lease_namespace = "shop"});
  return in_postgres && in_kubernetes && lifering::etcd_lease_store() ? 0 : 1;
}
END
cmake -B build
cmake --build build
build/components

# The tutorial's project, with the one line changed that examples/guide/deploying.md names.
install curl libcpp-httplib-dev iproute2 python3
cp -r /lifering/examples/services/greeter /greeter && cd /greeter
ln -s /lifering lifering # The project includes a header of the examples.
sed -i 's/^add_subdirectory(lifering.*/find_package(lifering REQUIRED)/' CMakeLists.txt
cmake -B build
cmake --build build
python3 -B /lifering/tests/guide/tutorial_test.py /greeter/build/greeter | tee output.txt
if grep -q SKIPPED output.txt; then exit 1; fi

apt-get purge -qq lifering liblifering-dev >/dev/null
if find /usr -name '*lifering*' | grep .; then
  echo "The packages have left these files behind."
  exit 1
fi
