# shellcheck shell=bash
# For the checks that need the project's history. Source it in the work tree.

# require_commit COMMIT: skips the check in a copy without that commit, but fails if git doesn't work here.
require_commit() {
  if [[ -e .git ]]; then
    git rev-parse --git-dir >/dev/null || exit 1
    ! git cat-file -e "$1^{commit}" 2>/dev/null || return 0
  fi
  echo "SKIPPED: this copy lacks the commit $1; fetch the whole history."
  exit 77
}
