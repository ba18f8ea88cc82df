#!/usr/bin/env bash
# A component that can't be built is skipped by default, and fails the configuration if it was requested. This only configures.
#
#   requested_component.sh SOURCE_TREE WORK_DIRECTORY
set -euo pipefail
source=$1 work=$2
rm -rf "$work"

# expect EXIT_CODE TEXT [cmake argument...]
expect() {
  local code=0 output
  output=$(cmake -S "$source" -B "$work" -G Ninja -D LIFERING_BUILD_EXAMPLES=OFF \
    -D CMAKE_DISABLE_FIND_PACKAGE_nlohmann_json=ON "${@:3}" 2>&1) || code=$?
  [[ $code == "$1" && $output == *"$2"* ]] && return
  echo "with '${*:3}', expected exit code $1 and '$2', but got exit code $code and: $output"
  exit 1
}
expect 0 "Skipping lifering::control"
expect 0 "Skipping lifering::control" # A cached default is not a request.
expect 1 "LIFERING_CONTROL is ON" -D LIFERING_CONTROL=ON
expect 0 "Skipping lifering::postgres" -D LIFERING_CONTROL=OFF -D LIFERING_OWNERSHIP=OFF
expect 1 "LIFERING_POSTGRES is ON" -D LIFERING_POSTGRES=ON
