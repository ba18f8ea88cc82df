#!/usr/bin/env bash
# A shared lifering may export its public names and nothing else, but for one that it can't hold back: the standard
# library marks its own symbols default, also of the templates and type names that are instantiated here.
#
#   check_symbols.sh <shared library>
set -euo pipefail
library=$1

symbols=$(nm --dynamic --demangle --defined-only "$library" | sed -E 's/^[0-9a-f]* +[A-Za-z] //')

kind='((vtable|VTT|typeinfo|typeinfo name|guard variable) for )?'
internal="^${kind}lifering::(base|client_detail|ring_detail|swim|wire|net)::"
public="^${kind}lifering::"
shared='(^|[ (])(std|__gnu_cxx)::|^typeinfo (name )?for void \(\)$' # The second comes with a std::function of a method.

status=0
while IFS= read -r symbol; do
  if [[ $symbol =~ $internal || ! ($symbol =~ $public || $symbol =~ $shared) ]]; then
    echo "$library must not export $symbol"
    status=1
  fi
done <<<"$symbols"

if ! grep -qE "$public" <<<"$symbols"; then
  echo "$library exports nothing of lifering's public interface"
  status=1
fi
exit $status
