#!/usr/bin/env bash
# An installed copy is found with its components wherever its CMake package was moved. If it lacks one of them, it is
# still found, unless a project requires that one.
#
#   missing_component.sh PREFIX WORK_DIRECTORY
set -euo pipefail
work=$2
rm -rf "$work"
mkdir -p "$work"
cp -r "$1" "$work/prefix"

# As vcpkg does: from lib/cmake/lifering to share/lifering, which is one directory nearer to the prefix.
mkdir -p "$work/prefix/share/lifering"
find "$work/prefix" -path '*/cmake/lifering/*' -exec mv {} "$work/prefix/share/lifering" ';'
sed -i 's|/\.\./\.\./\.\./" ABSOLUTE|/../../" ABSOLUTE|' "$work/prefix/share/lifering/liferingConfig.cmake"
sed -i '0,/get_filename_component(_IMPORT_PREFIX "${_IMPORT_PREFIX}" PATH)/s///' "$work"/prefix/share/lifering/*Targets.cmake

finds() {
  cmake -G Ninja -S "$(dirname "${BASH_SOURCE[0]}")/consumer" -B "$work/build" -D CMAKE_PREFIX_PATH="$work/prefix" -D FIND="$1"
}
finds "lifering COMPONENTS cache"
find "$work/prefix" -name liblifering-cache.a -execdir mv {} liblifering-cache.so.0.0.1 ';' # Another version's remains.
finds lifering
! finds "lifering COMPONENTS cache"
