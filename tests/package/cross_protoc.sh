#!/usr/bin/env bash
# A cross build runs the protoc that the user names, and not the target's, which Protobuf's CMake package offers. This only configures.
#
#   cross_protoc.sh SOURCE_TREE WORK_DIRECTORY
set -euo pipefail
source=$1 work=$2
rm -rf "$work"
mkdir -p "$work/target/lib/cmake/protobuf"
touch "$work/host-protoc" "$work/target/target-protoc"
cat >"$work/target/lib/cmake/protobuf/protobuf-config.cmake" <<END
set(Protobuf_VERSION 3.21.12)
add_library(protobuf::libprotobuf-lite INTERFACE IMPORTED)
add_executable(protobuf::protoc IMPORTED)
set_target_properties(protobuf::protoc PROPERTIES IMPORTED_LOCATION $work/target/target-protoc)
END

# expect host|target [cmake argument...]
expect() {
  cmake -S "$source" -B "$work/build" -G Ninja -D CMAKE_SYSTEM_NAME=Linux -D CMAKE_SYSTEM_PROCESSOR=aarch64 \
    -D CMAKE_PREFIX_PATH="$work/target" -D LIFERING_BUILD_EXAMPLES=OFF -D LIFERING_BUILD_PROGRAMS=OFF -U '*PROTOC*' "${@:2}" >/dev/null
  used=$(ninja -C "$work/build" -t commands | grep -oE '(host|target)-protoc' | sort -u)
  [[ $used == "$1-protoc" ]] || { echo "with '${*:2}', the build would run '$used' instead of $1-protoc" && exit 1; }
}
expect host -D LIFERING_PROTOC="$work/host-protoc"
expect host -D Protobuf_PROTOC_EXECUTABLE="$work/host-protoc"
expect target # Conan and vcpkg put the host's protoc into the package.
