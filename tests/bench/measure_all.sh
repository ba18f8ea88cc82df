#!/usr/bin/env bash
# Measures the sections "Membership and failure detection" and "Key distribution" of examples/guide/measurements.md, in
# about 35 minutes. Needs root and an otherwise idle machine.
#
#   tests/bench/measure_all.sh [BUILD TREE [OUTPUT DIRECTORY]]     default build/release and its subdirectory measurements
#
# The tree needs these programs:
#
#   cmake --preset release -D LIFERING_BUILD_BENCHMARKS=ON -D LIFERING_BUILD_TESTS=ON
#   cmake --build --preset release --target bench_agreement bench_cluster bench_ring lifering-agent lifering-cli measure_agents
#
# Each table gets a file in the output directory. The measurements that mostly wait run concurrently, each in a
# separate network namespace. Those that need the CPUs run alone.
set -uo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
tree=$(realpath "${1:-$here/../../build/release}")
out=$(realpath -m "${2:-$tree/measurements}")
for program in bench_agreement bench_cluster bench_ring lifering-agent lifering measure_agents; do
  if [[ ! -x $tree/bin/$program ]]; then
    echo "no $tree/bin/$program; the head of $0 says how to build it" >&2
    exit 2
  fi
done
mkdir -p "$out" && rm -f "$out"/{cluster,loss,unreachable,processes,many,ring,balance,errors}.txt

# into TABLE COMMAND...: appends the command and its output to the table's file, in one piece.
into() {
  local table=$1 output
  shift
  output=$("$@" 2>&1) || echo "failed: $*" >>"$out/errors.txt"
  printf '$ %s\n%s\n\n' "$*" "$output" >>"$out/$table.txt"
}
isolated() { unshare --net sh -c 'ip link set lo up && exec "$@"' sh "$@"; }
compare() { bash "$here/bench_cluster.sh" --tree "$tree" "$@"; }
unplug_hosts() { python3 "$here/unreachable_hosts.py" "$tree/bin/lifering-agent" "$@"; }
join_only() { isolated "$tree/bin/bench_cluster" -idle 0 -kills 0 "$@"; }

echo "Measuring what needs the processors." >&2
for members in 100 100 100 300 500 1000; do into many join_only -n $members -encryption 1; done
into many join_only -n 1000 -encryption 0
for members in 10 100; do into many isolated "$tree/bin/bench_agreement" $members; done
into cluster compare --kills 10 --starve 90 --plot "$out/cluster.svg"
into ring bash "$here/bench_ring.sh" "$tree"
into balance bash "$here/ring_shares.sh" "$tree"

echo "Measuring what mostly waits, for fifteen minutes." >&2
into loss compare --members 60 --loss 20 --idle 600 --kills 0 --only lifering &
sleep 10
{
  into unreachable unplug_hosts
  into unreachable unplug_hosts --tolerated-outage 1000
  into processes isolated "$tree/bin/measure_agents" 5 lan
  into processes isolated "$tree/bin/measure_agents" 50 lan
} &
sleep 15
for loss in 20 20 20 40 40 40 40 40; do
  into loss compare --members 60 --loss $loss --limit 60 --idle 0 --kills 0 &
  sleep 25
done
wait

echo "The results are in $out." >&2
if [[ -e $out/errors.txt ]]; then
  cat "$out/errors.txt" >&2
  exit 1
fi
