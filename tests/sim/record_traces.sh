#!/bin/sh
# Writes tests/sim/traces.txt anew: which trace each of these runs leaves. Run it after a change of
# the protocol's behaviour; all compilers and build types must then agree.
#
#   tests/sim/record_traces.sh build/dev/bin/lifering-sim
set -eu
program=$1
folder=$(dirname "$0")
while read -r name seed _; do
  trace=$("$program" run "$folder/scenarios/$name.scenario" --seed "$seed" --json |
    sed 's/.*"trace":"0*\([0-9a-f]*\)".*/\1/')
  echo "$name $seed $trace"
done > "$folder/traces.txt.new" < "$folder/traces.txt"
mv "$folder/traces.txt.new" "$folder/traces.txt"
