#!/usr/bin/env bash
# examples/basics/ring_from_consul against a real Consul. Instances are added, removed and reweighted while it runs. After each
# change, it must report the same owners as `lifering ring`.
#
#   consul_test.sh RING_FROM_CONSUL LIFERING WORK_DIRECTORY
set -euo pipefail

example=$1 tool=$2 work=$3
mkdir -p "$work"
consul=$(command -v consul || true)
if [[ -z $consul ]] && command -v micromamba >/dev/null; then
  consul=$work/consul/bin/consul
  [[ -x $consul ]] || micromamba create --yes --quiet --prefix "$work/consul" --channel conda-forge consul >/dev/null || true
fi
if [[ ! -x $consul ]]; then
  echo "SKIPPED: Consul is not installed"
  exit 77
fi

running=()
trap '((${#running[@]} == 0)) || kill "${running[@]}" 2>/dev/null || true' EXIT

# within COMMAND...: waits until it succeeds, for a minute.
within() {
  local end=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < end)) || { echo "FAILED, still not: $*"; cat "$work"/*.log; exit 1; }
    sleep 0.05
  done
}

port=$((20000 + RANDOM % 10000))
export CONSUL_HTTP_ADDR=127.0.0.1:$port
"$consul" agent -dev -bind 127.0.0.1 -http-port $port -server-port $((port + 1)) -serf-lan-port $((port + 2)) \
  -serf-wan-port $((port + 3)) -dns-port -1 -grpc-port -1 >"$work/consul.log" 2>&1 &
running+=($!)
has_leader() { "$consul" operator raft list-peers 2>/dev/null | grep -q leader; }
within has_leader

register() { # NUMBER WEIGHT [ID]
  printf '{"service": {"name": "cache", "id": "%s", "address": "10.0.0.%s", "port": 80, "weights": {"passing": %s, "warning": 1}}}' \
    "${3:-$1}" "$1" "$2" >"$work/service.json"
  "$consul" services register "$work/service.json" >/dev/null
}

rm -f "$work/keys" && mkfifo "$work/keys"
exec {keys}<>"$work/keys"
"$example" cache "http://127.0.0.1:$port" <"$work/keys" >"$work/owners" 2>"$work/example.log" &
running+=($!)

keys_sent=0
# agrees WEIGHT...: the example reports the owners of a ring of 10.0.0.1, 10.0.0.2 and so on with these weights; - is none.
agrees() {
  local number=0 weight
  : >"$work/nodes"
  for weight in "$@"; do
    number=$((number + 1))
    [[ $weight == - ]] || printf '10.0.0.%s:80\t%s\n' $number "$weight" >>"$work/nodes"
  done
  printf 'key-%s\n' {1..50} >&$keys
  keys_sent=$((keys_sent + 50))
  has_responded() { (($(wc -l <"$work/owners") == keys_sent)); }
  within has_responded
  "$tool" ring owner --nodes-file "$work/nodes" key-{1..50} | cut -f2 >"$work/expected"
  tail -n 50 "$work/owners" | cmp -s - "$work/expected"
}

for number in 1 2 3 4; do register $number 1; done
within agrees 1 1 1 1
"$consul" services deregister -id 2 >/dev/null
within agrees 1 - 1 1
register 3 5
within agrees 1 - 5 1
register 4 1 again  # One address under two ids, as a replaced container leaves behind.
register 2 1
within agrees 1 1 5 1
echo "The example followed each change of Consul's list."
