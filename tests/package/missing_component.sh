#!/usr/bin/env bash
# An installed copy that lacks one of the libraries beside the core is still found, unless a project asks for that one.
#
#   missing_component.sh PREFIX WORK_FOLDER
set -euo pipefail
work=$2
rm -rf "$work"
mkdir -p "$work"
cp -r "$1" "$work/prefix"

finds() {
  cmake -G Ninja -S "$(dirname "${BASH_SOURCE[0]}")/consumer" -B "$work/build" -D CMAKE_PREFIX_PATH="$work/prefix" -D FIND="$1"
}
finds "lifering COMPONENTS cache"
find "$work/prefix" -name liblifering-cache.a -execdir mv {} liblifering-cache.so.0.0.1 ';' # Another version's remains.
finds lifering
! finds "lifering COMPONENTS cache"
