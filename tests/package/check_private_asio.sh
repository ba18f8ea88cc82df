#!/usr/bin/env bash
# No library may define a symbol under Asio's own names, or a template's instance for one of its types. A program's Asio
# may define the same, and the linker would keep one for both. The same applies to Boost.
#
#   check_private_asio.sh <library, or directory with libraries>
set -euo pipefail
export LC_ALL=C

symbols=$(find "$1" -type f -name 'lib*' \( -name '*.a' -o -name '*.so' \) -exec nm --defined-only --extern-only {} +)
grep -q lifering <<<"$symbols" || { echo "$1 has no library of ours" && exit 1; }
! grep -E ' asio| _Z[A-Z]*[0-9]+asio|N4asio|[^_]5boost' <<<"$symbols"
