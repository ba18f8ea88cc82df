#!/usr/bin/env bash
# Runs five clusters, and prints a table that compares them:
#
#   lifering        with encryption
#   defaults        hashicorp/memberlist as it is by default: half as many probes, and no encryption
#   equal-probes    memberlist with encryption, and with lifering's probe interval and probe timeout
#   equal-timeouts  the same, and with lifering's suspicion multiplier
#   erlang          Erlang's distribution with its defaults
#
#   tests/bench/bench_cluster.sh [--tree BUILD] [--members N] [--kills K] [--idle S] [--loss PERCENT] [--limit S]
#                                [--starve S] [--only CLUSTER] [--plot FILE.svg]
#
# The build tree (default build/release) needs -DLIFERING_BUILD_BENCHMARKS=ON; the peers come from Debian's packages
# golang-go, golang-github-hashicorp-memberlist-dev and erlang-base. Use an otherwise idle machine.
# First, N members of each but Erlang join and idle in one process. As root, each cluster gets a separate network namespace,
# and they run side by side. With --loss, the loopback device there drops that share of all packets (needs nftables). A join
# is given up after --limit seconds (120). Then failing_members.py kills K of ten real processes, unless K is 0.
# With --starve, starved_members.py runs afterwards for S seconds, and adds its false reports to the table and the chart.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
tree=$root/build/release members=100 kills=20 idle=15 loss=0 limit=120 starve=0 only= plot=
while (($# > 0)); do
  case $1 in
    --tree) tree=$2 ;;
    --members) members=$2 ;;
    --kills) kills=$2 ;;
    --idle) idle=$2 ;;
    --loss) loss=$2 ;;
    --limit) limit=$2 ;;
    --starve) starve=$2 ;;
    --only) only=$2 ;;
    --plot) plot=$(realpath -m "$2") ;;
    *) sed -n '2,18p' "$0" >&2 && exit 2 ;;
  esac
  shift 2
done
ours=$tree/bin/bench_cluster
if [[ ! -x $ours ]]; then
  echo "no $ours; build it: cmake -S $root -B $tree -DCMAKE_BUILD_TYPE=Release -DLIFERING_BUILD_BENCHMARKS=ON" >&2
  exit 2
fi
if ! command -v go >/dev/null || [[ ! -d /usr/share/gocode/src/github.com/hashicorp/memberlist ]]; then
  echo "apt-get install golang-go golang-github-hashicorp-memberlist-dev: memberlist is what this compares with" >&2
  exit 2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
GO111MODULE=off GOPATH=/usr/share/gocode go build -o "$work/memberlist" "$root/tests/bench/yardstick/memberlist/main.go"

# A separate namespace in any case, so that nothing else counts as traffic.
inside='ip link set lo up
if [[ $1 != 0 ]]; then
  nft add table inet bench
  nft add chain inet bench in "{ type filter hook input priority 0 ; }"
  nft add rule inet bench in numgen random mod 100 "<" "$1" drop
fi
shift
exec "$@"'
flags=(-n "$members" -idle "$idle" -limit "$limit")
results=()
run() {
  local name=$1
  shift
  [[ -z $only || $only == "$name" ]] || return 0
  # The pause lets the previous cluster finish joining, which is the only part that needs much CPU time.
  ((${#results[@]} == 0)) || sleep 6
  results+=("$work/$name")
  # The exit code is ignored, because a join that isn't complete within the limit is a result too.
  if unshare --net true 2>/dev/null; then
    unshare --net bash -c "$inside" bash "$loss" "$@" "${flags[@]}" >"$work/$name" &
  elif [[ $loss == 0 ]]; then
    "$@" "${flags[@]}" >"$work/$name" || true
  else
    echo "--loss needs root: no network namespace can be made" >&2
    exit 2
  fi
}
run lifering "$ours" -encryption 1 -kills 0
run defaults "$work/memberlist"
run equal-probes "$work/memberlist" -encryption 1 -configuration equal-probes
run equal-timeouts "$work/memberlist" -encryption 1 -configuration equal-timeouts
wait
status=0
if ((kills > 0)); then
  python3 "$root/tests/bench/failing_members.py" "$tree/bin/lifering-agent" "$work" --kills "$kills" ${only:+--only "$only"}
  [[ ! -f $work/erlang ]] || results+=("$work/erlang")
fi
if [[ $starve != 0 ]]; then
  python3 "$root/tests/bench/starved_members.py" "$tree/bin/lifering-agent" --seconds "$starve" --results "$work" || status=$?
  echo
fi

python3 "$root/tests/bench/compare_clusters.py" "$members" "$loss" "$plot" "${results[@]}"
exit $status
