#!/usr/bin/env bash
# lifering-cache beside memcached with one thread: the servers' processor time for a get of 1 KiB, with 50 connections and
# one request each at a time; and how long 300,000 entries take to leave.
#
#   tests/bench/bench_cache.sh [PROGRAM [GETS]]
set -euo pipefail
program=${1:-build/release/bin/lifering-cache}
gets=${2:-300000}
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

# start N [OPTION...]
start() {
  "$program" --name "$1" --cluster bench --clients "$host:1140$1" --bind "$host:1141$1" --join "$host:11411" \
    --memory 1024 "${@:2}" >"$work/out" 2>>"$work/log" &
  pids+=($!)
  until sleep 0.05 && grep -q ready "$work/out"; do kill -0 $!; done
}

# load REQUESTS VALUE_SIZE SHARE_OF_SETS SHARE_OF_GETS WINDOW
load() {
  printf 'key\n32 32 1\nvalue\n%s %s 1\ncmd\n0 %s\n1 %s\n' "$2" "$2" "$3" "$4" >"$work/load"
  memcaslap -s "$host:11401" -T 1 -c 50 -w "$5" -x "$1" -F "$work/load" >"$work/result"
  grep -q 'get_misses: 0' "$work/result"
}

processor_nanoseconds() {
  for pid in "${pids[@]}"; do cat "/proc/$pid"/task/*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f", sum }'
}

# One request in a hundred is a set, which gives the gets their keys.
measure() {
  local before each
  before=$(processor_nanoseconds)
  load "$gets" 1024 0.01 0.99 1k
  each=$((($(processor_nanoseconds) - before) / gets))
  awk -v name="$1" -v each=$each -v base="${base:=$each}" \
    '/TPS/ { printf "%-40s %5.1f us  %.2f  %7d gets/s\n", name, each / 1000, each / base, $7 }' "$work/result"
  stop_all
}

memcached -u nobody -t 1 -m 1024 -l $host -p 11401 &
pids+=($!)
until (: <>"/dev/tcp/$host/11401") 2>/dev/null; do sleep 0.05; kill -0 $!; done
measure "memcached, one thread"

start 1 --threads 1
measure "one instance, one thread"
start 1
measure "one instance, $(nproc) threads"
for n in 1 2 3; do start $n; done
measure "three instances, all clients at one"

for n in 1 2; do start $n; done
load 600000 200 1 0 20k
exec 3<>"/dev/tcp/$host/11402"
printf 'stats\r\nquit\r\n' >&3
entries=$(awk '/curr_items/ { print $3 + 0 }' <&3)
began=$(date +%s%N)
kill "${pids[1]}"
wait "${pids[1]}"
echo "$entries entries leave in $((($(date +%s%N) - began) / 1000000)) ms, from SIGTERM to exit"
