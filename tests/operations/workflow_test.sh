#!/usr/bin/env bash
# Checks the workflows of .github with actionlint.
#
#   workflow_test.sh DIRECTORY
#
# If actionlint isn't on the PATH, it is installed from conda-forge into DIRECTORY.
set -euo pipefail

PATH=$PATH:$1/bin
if ! command -v actionlint >/dev/null && command -v micromamba >/dev/null; then
  micromamba create -qy -p "$1" -c conda-forge actionlint || true
fi
if ! command -v actionlint >/dev/null; then
  echo "SKIPPED: actionlint is not installed, and micromamba can't fetch it"
  exit
fi

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
actionlint .github/workflows/*.yml
if sed 's/runs-on:/run-on:/' .github/workflows/tests.yml | actionlint - >/dev/null; then
  echo "actionlint has missed a misspelt key"
  exit 1
fi

count() { grep -c "$1" .github/workflows/tests.yml; }
if [[ $(count 'fetch-depth: 0') != $(count 'git config .* safe.directory') ]]; then
  echo "Each job that fetches the history must add the checkout to git's safe.directory"
  exit 1
fi
