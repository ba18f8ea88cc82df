#!/usr/bin/env bash
# lifering-cache beside memcached with one thread: the servers' CPU time for a get of 1 KiB, with 50 connections and
# one request each at a time; and how long 300,000 entries take to leave.
# The servers take turns, since the speed of a shared machine drifts; each figure is a median, with the range beside it.
#
#   tests/bench/bench_cache.sh [PROGRAM [GETS_PER_TURN]]
set -euo pipefail
shopt -s inherit_errexit
program=${1:-build/release/bin/lifering-cache}
gets=${2:-60000}
host=127.0.0.77
for tool in memcached memcaslap "$program"; do
  command -v "$tool" >/dev/null || { echo "$tool is missing: this needs memcached, libmemcached-tools and a release build" >&2; exit 1; }
done

work=$(mktemp -d)
pids=()
stop_all() {
  ((${#pids[@]} == 0)) || kill "${pids[@]}" 2>/dev/null || true
  wait
  pids=()
}
trap 'stop_all; rm -r "$work"' EXIT

# start N SEED [OPTION...]
start() {
  "$program" --name "$1" --cluster bench --clients "$host:1140$1" --bind "$host:1141$1" --seeds "$host:1141$2" \
    --memory 1024 "${@:3}" >"$work/out" 2>>"$work/log" &
  pids[$1]=$!
  until sleep 0.05 && grep -q ready "$work/out"; do kill -0 $!; done
}

# load N REQUESTS VALUE_SIZE SHARE_OF_SETS SHARE_OF_GETS WINDOW
load() {
  printf 'key\n32 32 1\nvalue\n%s %s 1\ncmd\n0 %s\n1 %s\n' "$3" "$3" "$4" "$5" >"$work/load"
  memcaslap -s "$host:1140$1" -T 1 -c 50 -w "$6" -x "$2" -F "$work/load" >"$work/result"
  grep -q 'get_misses: 0' "$work/result"
}

# cpu_nanoseconds N...
cpu_nanoseconds() {
  for n; do cat "/proc/${pids[n]}"/task/*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f", sum }'
}

# cost N...: their nanoseconds for a get at the first. One request in a hundred is a set, which gives the gets their keys.
cost() {
  local before
  before=$(cpu_nanoseconds "$@")
  load "$1" "$gets" 1024 0.01 0.99 1k
  echo $((($(cpu_nanoseconds "$@") - before) / gets))
}

# report FILE_OF_THOUSANDTHS TITLE
report() {
  sort -n "$work/$1" | awk -v title="$2" '{ v[NR] = $1 / 1000 }
    END { printf "%-56s %5.2f  (%.2f to %.2f)\n", title, v[int((NR + 1) / 2)], v[1], v[NR] }'
}

memcached -u nobody -t 1 -m 1024 -l $host -p 11400 &
pids[0]=$!
until (: <>"/dev/tcp/$host/11400") 2>/dev/null; do sleep 0.05; kill -0 $!; done
start 1 1 --threads 1
start 2 2 --threads 2
for n in 3 4 5; do start $n 3 --threads 1; done
for _ in {1..9}; do
  base=$(cost 0)
  echo "$base" >>"$work/memcached"
  echo $((1000 * $(cost 1) / base)) >>"$work/one"
  echo $((1000 * $(cost 2) / base)) >>"$work/threads"
  echo $((1000 * $(cost 3 4 5) / base)) >>"$work/three"
done
stop_all
report memcached "memcached, one thread: microseconds"
report one "one instance, one thread: memcached = 1"
report threads "one instance, two threads"
report three "three instances, all clients at one"

for _ in {1..3}; do
  for n in 1 2; do start $n 1; done
  load 1 615000 200 1 0 20k
  exec 3<>"/dev/tcp/$host/11402"
  printf 'stats\r\nquit\r\n' >&3
  entries=$(awk '/curr_items/ { print $3 + 0 }' <&3)
  began=$(date +%s%N)
  kill "${pids[2]}"
  wait "${pids[2]}"
  echo $((($(date +%s%N) - began) / 1000000)) >>"$work/leave"
  unset 'pids[2]'
  stop_all
done
report leave "$entries entries leave: seconds from SIGTERM to exit"
