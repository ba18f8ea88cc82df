#!/usr/bin/env bash
# The version is written once, in <lifering/detail/config.hpp>; every other mention of it must match. The change log must
# also state the current protocol version.
#
#   version_test.sh SOURCE_TREE PROJECT_VERSION AGENT [PREFIX_OF_A_SHARED_COPY]
set -euo pipefail
root=$1 version=$2 agent=$3 prefix=${4:-}
status=0

# same WHAT ACTUAL EXPECTED
same() {
  if [[ $2 != "$3" ]]; then
    echo "$1 has '$2', but the build has '$3'"
    status=1
  fi
}

same "the first release in CHANGELOG.md" "$(sed -n 's/^## \([0-9][0-9.]*\).*/\1/p' "$root/CHANGELOG.md" | head -n 1)" "$version"
same "the port for vcpkg" "$(sed -n 's/.*"version": "\(.*\)".*/\1/p' "$root/cmake/recipes/vcpkg/vcpkg.json")" "$version"

# Prints the build's version for a copy of the sources.
copy=$(mktemp -d) && trap 'rm -r "$copy"' EXIT
cp -r "$root/include" "$root/lib" "$copy"
version_of_copy() {
  cmake -D "ROOT=$copy" -D "VERSION=$version" -D "OUTPUT=$copy/version.cpp" -P "$root/cmake/build_version.cmake"
  sed -n 's/.*return "\(.*\)".*/\1/p' "$copy/version.cpp"
}
same "lifering-agent --version" "$("$agent" --version)" "lifering-agent $(version_of_copy)"
echo >>"$copy/lib/core/swim/protocol.cpp"
if [[ $("$agent" --version) == *" $(version_of_copy)" ]]; then
  echo "other sources give the same version"
  status=1
fi

if [[ -n $prefix ]]; then
  library=$(find "$prefix" -name 'liblifering.so')
  same "the soname" "$(objdump -p "$library" | sed -n 's/.*SONAME *//p')" "liblifering.so.${version%.*}"
fi

protocol=$(sed -n 's/.* protocol_version = \([0-9]*\);/\1/p' "$root/lib/core/wire/envelope.hpp")
if ! grep -Pzq "protocol\s+version\s+$protocol\b" "$root/CHANGELOG.md"; then
  echo "CHANGELOG.md doesn't state which release uses protocol version $protocol"
  status=1
fi
exit $status
