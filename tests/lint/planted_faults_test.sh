#!/usr/bin/env bash
# Shows that lint.sh rejects a fault of each kind in a new file, and ignores the same fault in an older one.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
mkdir -p "$scratch"/tree/{examples,lib,tests}
cd "$scratch/tree"
cp "$here/../../.clang-tidy" .
echo "[{\"directory\": \"$PWD\", \"file\": \"lib/old.cpp\", \"command\": \"c++ -std=c++23 -c lib/old.cpp\"}]" >../compile_commands.json

redundant='inline int same(int x) { return x == x; }'
unused='import os'
mistyped='number: int = "text"'
unquoted=$'#!/bin/sh\nrm $1'
echo "$redundant" | tee lib/old.cpp >lib/old.hpp
printf '%s\n' "$unused" "$mistyped" >examples/old.py
echo "$unquoted" >tests/old.sh
git init --quiet && git add . && git -c user.name=test -c user.email=test commit --quiet --message=old

echo '#include "old.hpp"' >lib/clean.cpp
echo "$mistyped" >tests/untyped.py
git mv tests/old.sh tests/moved.sh
bash "$here/lint.sh" HEAD ..

# expect FILE CONTENT FINDING
expect() {
  echo "$2" >"$1"
  if bash "$here/lint.sh" HEAD .. >../output 2>&1 || ! grep -q "$1" ../output || ! grep -q "$3" ../output; then
    cat ../output
    echo "The lint has missed $3 in $1."
    exit 1
  fi
  rm "$1"
}
for file in lib/new.cpp lib/new.hpp tests/new.cpp examples/new.cpp; do
  expect "$file" "$redundant" misc-redundant-expression
done
# A source that is checked together with a later one, and a header that is checked only through a source.
echo '#include "new.hpp"' >lib/second.cpp
cat >../compile_commands.json <<END
[{"directory": "$PWD", "file": "lib/new.cpp", "command": "c++ -std=c++23 -o both.dir/new.o -c lib/new.cpp"},
 {"directory": "$PWD", "file": "lib/second.cpp", "command": "c++ -std=c++23 -o both.dir/second.o -c lib/second.cpp"}]
END
touch lib/new.hpp
expect lib/new.cpp "$redundant" misc-redundant-expression
expect lib/new.hpp "$redundant" misc-redundant-expression
rm lib/second.cpp
expect lib/new.cpp 'int number = "text";' clang-diagnostic-error
expect tests/new.py "$unused" F401
expect examples/new.py "$mistyped" assignment
expect examples/new.py $'def twice(x):\n    return 2 * x' no-untyped-def
expect tests/new.sh "$unquoted" SC2086
expect examples/run "$unquoted" SC2086

# Git refuses a work tree that another user owns. That is an error, unlike a missing commit.
status=0
GIT_TEST_ASSUME_DIFFERENT_OWNER=1 GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 bash "$here/lint.sh" HEAD .. || status=$?
((status == 1)) || { echo "The lint has exited with $status although git does not work."; exit 1; }
bash "$here/lint.sh" 0123456789 .. >../output || status=$?
((status == 77)) || { echo "The lint has exited with $status without its commit."; exit 1; }
