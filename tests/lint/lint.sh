#!/usr/bin/env bash
# Lints the files that were added to the current Git repository after a commit, including untracked ones.
#
#   lint.sh COMMIT BUILD_DIRECTORY
#
# C++ gets clang-tidy, Python gets flake8, and shell scripts get ShellCheck. Python outside of tests/ also gets mypy.
# BUILD_DIRECTORY has the compilation database. The exit code is 77 if a linter or the commit is missing.
set -euo pipefail

since=$1 build=$2
for program in git clang-tidy-22 flake8 mypy python3 shellcheck; do
  command -v "$program" >/dev/null || { echo "SKIPPED: $program is not installed."; exit 77; }
done
# shellcheck source=/dev/null
source "$(dirname "${BASH_SOURCE[0]}")/../support/require_commit.sh"
require_commit "$since"

cpp=() python=() typed=() shell=()
while IFS= read -r -d '' file; do
  [[ -f $file ]] || continue
  kind=${file##*.}
  [[ ${file##*/} == *.* ]] || kind=$(sed -En '1s/^#!.*[/ ](ba)?(sh|python)3?( .*)?$/\2/p' "$file")
  case $kind in
    cpp | hpp) cpp+=("$file") ;;
    py | python) python+=("$file") && if [[ $file != tests/* ]]; then typed+=("$file"); fi ;;
    sh) shell+=("$file") ;;
  esac
done < <(git diff -z --name-only --find-renames --diff-filter=A "$since" && git ls-files -z --others --exclude-standard)

status=0
# lint FILE... -- COMMAND...: runs the command on each of the files.
lint() {
  local files=()
  while [[ $1 != -- ]]; do files+=("$1") && shift; done
  echo "$2: ${#files[@]} files"
  ((${#files[@]} == 0)) || printf '%s\0' "${files[@]}" | xargs -0 -n 1 -P "$(nproc)" "${@:2}" || status=1
}

echo "clang-tidy-22: ${#cpp[@]} files"
python3 -B "$(dirname "${BASH_SOURCE[0]}")/tidy_together.py" "$build" "${cpp[@]}" || status=1
# Tests extend sys.path before they import their helpers, which E402 forbids. W503 and W504 contradict each other.
lint "${python[@]}" -- flake8 --max-line-length=140 --ignore=E402,W503,W504
lint "${typed[@]}" -- mypy --strict --cache-dir=/dev/null
lint "${shell[@]}" -- shellcheck
exit "$status"
