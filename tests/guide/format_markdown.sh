#!/usr/bin/env bash
# Formats every Markdown file of the project with Prettier, as configured in .prettierrc.yaml.
#
#   format_markdown.sh [--check] [DIRECTORY]
#
# With --check, the script changes nothing, and fails if a file is not formatted. If the required
# version of Prettier is not on the PATH, the script installs it from conda-forge into DIRECTORY
# (default: build/prettier). The exit code is 77 if Prettier cannot be obtained.
set -euo pipefail

version=3.8.1
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
action=--write
if [[ ${1:-} == --check ]]; then
  action=--check
  shift
fi
tools=$(realpath -m "${1:-$root/build/prettier}")/$version

PATH=$tools/bin:$PATH
is_installed() { [[ $(prettier --version 2>/dev/null) == "$version" ]]; }
if ! is_installed && command -v micromamba >/dev/null; then
  micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "prettier=$version" || true
  hash -r
fi
if ! is_installed; then
  echo "SKIPPED: Prettier $version is not on the PATH, and could not be installed with micromamba."
  exit 77
fi

# Name the source directories, because build directories contain Markdown files of other projects.
cd "$root"
run=(prettier --config "$root/.prettierrc.yaml" --no-editorconfig --log-level warn)
if ! "${run[@]}" "$action" '*.md' '{.ci,.github,cmake,examples,include,lib,tests}/**/*.md'; then
  [[ $action == --write ]] || echo "To format these files, run: bash tests/guide/format_markdown.sh"
  exit 1
fi

# The control: a line of 100 columns must pass the check, and a line of 101 columns must fail it.
if [[ $action == --check ]]; then
  control=$(mktemp -d) && trap 'rm -r "$control"' EXIT
  printf '%098d a\n' 0 >"$control/fits.md"
  printf '%099d a\n' 0 >"$control/too_long.md"
  if [[ $(cd "$control" && "${run[@]}" --log-level log --list-different '*.md') != too_long.md ]]; then
    echo "The check does not distinguish a line of 100 columns from a line of 101 columns."
    exit 1
  fi
fi
