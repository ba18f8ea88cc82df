#!/usr/bin/env bash
# Builds the core and a program that uses it, runs that, and checks the syntax of the rest. It is meant for the newest
# versions of with_versions.sh, which differ much from Debian's: Protobuf needs Abseil there, for example.
#
#   newest_dependencies.sh VERSIONS_DIRECTORY
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$1"

bash "$here/check_syntax.sh" "$PWD/syntax" lifering lifering-client lifering-testing wire_allocation_test
syntax/tests/core/wire/wire_allocation_test
for example in replicated_store/replicated_store.cpp user_cache.cpp; do  # They use cpp-httplib, whose API changes often.
  "$CXX" -std=c++23 -fsyntax-only -isystem tools/include -I "$here/../../include" -I "$here/../../examples/services" \
    "$here/../../examples/services/$example"
done
rm -rf prefix
cmake --install syntax --component library --prefix "$PWD/prefix" >/dev/null
# Of the other components, only the syntax was checked.
find prefix \( -name 'liblifering-*.a' -o -name 'lifering-*.pc' \) ! -name '*-client.*' ! -name '*-testing.*' -delete

# A project with gRPC finds Protobuf too, before or after lifering, by its own package or by CMake's module.
for order in "Protobuf CONFIG;lifering" "lifering;Protobuf CONFIG" "Protobuf;lifering"; do
  cmake --fresh -G Ninja -S "$here/consumer" -B consumer -D "CMAKE_PREFIX_PATH=$PWD/prefix" "-D FIND=$order"
done
cmake --build consumer
consumer/consumer
bash "$here/pkg_config.sh" "$PWD/prefix" "$CXX" "$here/with_beast.cpp" "$PWD" -isystem "$PWD/tools/include"
