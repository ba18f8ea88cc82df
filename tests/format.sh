#!/usr/bin/env bash
# Formats every C++ file of the project with clang-format, as configured in .clang-format.
#
#   bash tests/format.sh [--check]
#
# With --check, the script changes nothing, and fails if a file is not formatted. Other versions of clang-format break
# some lines differently, so the exit code is 77 if the required version is not installed.
set -euo pipefail

version=14
cd "$(dirname "${BASH_SOURCE[0]}")/.."

formatter=$(command -v "clang-format-$version" || echo clang-format)
if [[ $("$formatter" --version 2>/dev/null) != *"version $version."* ]]; then
  echo "SKIPPED: clang-format $version is not installed."
  exit 77
fi

format_all() {
  find examples include lib tests \( -name '*.cpp' -o -name '*.hpp' \) -print0 | xargs -0 "$formatter" "$@"
}

if [[ ${1:-} != --check ]]; then
  format_all -i
elif "$formatter" --dry-run --Werror --assume-filename=lib/control.cpp <<<'int  misformatted;' 2>/dev/null; then
  echo "The check accepts a misformatted line."
  exit 1
elif ! format_all --dry-run --Werror; then
  echo "To format these files, run: bash tests/format.sh"
  exit 1
fi
