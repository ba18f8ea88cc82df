#!/usr/bin/env bash
# Five processes on loopback agree on who owns every key; one is killed, one leaves, and the killed one restarts.
# Then three other processes share a cache, which loads each value once and keeps it through a rolling restart.
#
#   bash examples/demo.sh [--stay]
#
# Installs what is missing, builds two programs, runs the demo in under a minute and checks each step against the processes' own reports.
# Exits with 0 only if all checks pass. With --stay, the cluster then keeps running until Ctrl-C, with a status page and the `lifering` program to
# control it.
#
# To shorten the build, it uses minimal optimization, in build/demo. For real use and for measurements, build the release preset.
# To use programs that are already built, set DEMO_PROGRAMS to their directory.
set -euo pipefail
export LC_ALL=C

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
programs=${DEMO_PROGRAMS:-$root/build/demo/bin}
agent=$programs/lifering-agent
names=(cache-1 cache-2 cache-3 cache-4 cache-5)
keys=100000
cache_members=(app-1 app-2 app-3)
values=300

# The agents take options from LIFERING_ variables, and those of the user's own cluster must not reach them.
for variable in "${!LIFERING_@}"; do
  [[ $variable == LIFERING_DEPS ]] || unset "$variable"
done

stay=${1:-}
if (($# > 1)) || [[ -n $stay && $stay != --stay ]]; then
  echo "usage: demo.sh [--stay]" >&2
  exit 2
fi

# --- Driving the processes: commands are written to a pipe; responses and events are read from a file in $work ---

declare -A pid=() input=() address=() control=()

cleanup() {
  local status=$?
  ((${#pid[@]} == 0)) || kill -KILL "${pid[@]}" 2>/dev/null || true
  if ((status == 0)); then
    rm -rf "$work"
  else
    echo "Process logs are saved in $work."
  fi
}

# within SECONDS COMMAND...: waits until the command succeeds, and fails when that time is up or $deadline has passed.
within() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < end && SECONDS < deadline)) || return 1
    sleep 0.05
  done
}

is_ready() { grep -q '^{"event":"ready"' "$work/$1.out"; }
has_exited() { ! kill -0 "$1" 2>/dev/null; }
is_ready_or_exited() { is_ready "$1" || has_exited "${pid[$1]}"; }

# launch NAME COMMAND...: runs a process that reads from a pipe. Only this script holds the other end of the pipe, so the
# process sees the end of its input however the script ends.
launch() {
  local name=$1 pipe=$work/$1.in fd
  rm -f "$pipe" && mkfifo "$pipe" && : >"$work/$name.out"
  exec {fd}<>"$pipe"
  input[$name]=$fd
  (
    for fd in "${input[@]}"; do exec {fd}>&-; done
    exec "${@:2}"
  ) <"$pipe" >"$work/$name.out" 2>>"$work/$name.err" &
  pid[$name]=$!
  disown
}

# start NAME: runs an agent that joins through the first two, of which one may be itself.
start() {
  local name=$1
  launch "$name" "$agent" --name "$name" --bind "${address[$name]}" --cluster demo --profile local --quit-on-eof \
    ${stay:+--control "${control[$name]}"} --seeds "${address[cache-1]},${address[cache-2]}"
  within 10 is_ready_or_exited "$name" || true
  if has_exited "${pid[$name]}" || ! is_ready "$name"; then
    echo "$name failed to start:"
    cat "$work/$name.err"
    exit 1
  fi
}

# close_input NAME: closes the process's pipe, and leaves the process out of further checks.
close_input() {
  local fd=${input[$1]}
  exec {fd}>&-
  unset "pid[$1]" "input[$1]"
}

running_agents() { printf '%s\n' "${!pid[@]}" | sort; }

# responses_after NAME LINES: the process's responses, without events, that follow the first LINES lines of its output.
responses_after() { tail -n +$(($2 + 1)) "$work/$1.out" | grep -v '^{"event"' || true; }
has_responses() { (($(responses_after "$1" "$2" | wc -l) >= $3)); }

# query NAME < COMMANDS: sends the commands to the process, and prints one response for each, in order.
query() {
  local name=$1 commands=$work/commands before wanted writer
  cat >"$commands"
  before=$(wc -l <"$work/$name.out")
  wanted=$(wc -l <"$commands")
  cat "$commands" >&"${input[$name]}" &
  writer=$!
  within 10 has_responses "$name" "$before" "$wanted" || kill "$writer" 2>/dev/null || true
  wait "$writer" || true
  responses_after "$name" "$before"
}

fingerprint() { query "$1" <<<fingerprint | sed -E 's/.*"fingerprint":"([0-9a-f]{16})".*/\1/'; }

# event_delay NAME EVENT MEMBER: prints how many milliseconds after $since the agent NAME reported that event about MEMBER, if it has.
event_delay() {
  { grep -F "{\"event\":\"$2\"" "$work/$1.out" || true; } |
    sed -nE "s/^[^,]*,\"t\":([0-9.]+),\"member\":\{\"name\":\"$3\",.*/\1/p" |
    awk -v since="$since" '$1 >= since { printf "%.1f", 1000 * ($1 - since); exit }'
}

# --- Driving the members of the cache: they respond to each key with its value, and log each database query ---

start_cache_member() {
  launch "$1" "$programs/cache_member" "$1" "${address[$1]}" "${address[app-1]}" "${address[app-2]}" "${address[app-3]}"
}

restart_cache_member() {
  local process=${pid[$1]}
  close_input "$1"
  within 25 has_exited "$process" && start_cache_member "$1" && within 25 shares_cache "$1"
}

every_cache_member() { # COMMAND
  local name
  for name in "${cache_members[@]}"; do "$1" "$name" || return 1; done
}

shares_cache() { grep -qx ready "$work/$1.out"; }
reads_all_values() { [[ $(seq -f 'key-%g' "$values" | query "$1") == "$(seq -f 'the value of key-%g' "$values")" ]]; }
has_database_queries() { (($(cat "$work"/app-*.err | grep -c 'database query for') == $1)); }

# --- Checks ---

chapter=
failures=()

begin_chapter() {
  chapter=$1
  deadline=$((SECONDS + 55))
  echo "$chapter:"
}

# check MESSAGE COMMAND...
check() {
  local message=$1
  shift
  if "$@"; then
    echo "  PASSED:  $message"
  else
    echo "  FAILED:  $message"
    failures+=("$chapter: $message")
  fi
}

every_agent() { # COMMAND ARGUMENT...: runs `COMMAND NAME ARGUMENT...` for each running agent.
  local command=$1 name
  shift
  for name in $(running_agents); do "$command" "$name" "$@" || return 1; done
}

sees_alive() {
  local members
  members=$(query "$1" <<<members)
  [[ $members != *'"phase":"joining"'* ]] && (($(grep -o '"state":"alive"' <<<"$members" | wc -l) == $2))
}
has_reported() { [[ -n $(event_delay "$@") ]]; }
has_not_reported() { [[ -z $(event_delay "$@") ]]; }

fingerprints_agree() {
  local name
  [[ $(for name in $(running_agents); do fingerprint "$name"; done | sort -u) =~ ^[0-9a-f]{16}$ ]]
}

# look_up_owners FILE: queries every running agent for the owner of each key; `key<TAB>owner` lines go to the file.
look_up_owners() {
  local name
  seq "$keys" | sed 's/^/owner key-/' >"$work/queries"
  for name in $(running_agents); do
    query "$name" <"$work/queries" | grep '^{"key":".*","owner":"' |
      cut -d '"' -f 4,8 --output-delimiter=$'\t' >"$work/$name.owners"
    [[ $(wc -l <"$work/$name.owners") == "$keys" ]] || return 1
  done
  cp "$work/$(running_agents | head -n 1).owners" "$1"
  for name in $(running_agents); do cmp -s "$1" "$work/$name.owners" || return 1; done
}

# count_moved BEFORE AFTER CONDITION: counts the keys whose owner has changed, and that meet an awk condition on the old owner `was` and the
# new owner `is`.
count_moved() {
  paste "$1" "$2" | awk -F '\t' "{ was = \$2; is = \$4 } was != is && ($3) { n++ } END { print n + 0 }"
}

moved_only_from() { (($(count_moved "$1" "$2" "was != \"$3\"") == 0)); }
moved_only_to() { (($(count_moved "$1" "$2" "is != \"$3\"") == 0)); }
owns_none() { ! grep -q $'\t'"$2\$" "$1"; }
owns_all_it_had() { (($(count_moved "$1" "$2" "was == \"$3\"") == 0)); }

# --- Output ---

show_members() { # OWNERS
  query "$(running_agents | head -n 1)" <<<members | grep -o '{"name":[^}]*}' |
    sed -E 's/.*"name":"([^"]*)".*"address":"([^"]*)".*"state":"([^"]*)".*/\1\t\2\t\3/' | sort |
    awk -F '\t' -v keys="$keys" -v owners="$1" '
      BEGIN {
        while ((getline line < owners) > 0) { split(line, field, "\t"); count[field[2]]++ }
        printf "  %-9s %-17s %-8s %8s %8s\n", "member", "address", "state", "keys", "share"
      }
      { printf "  %-9s %-17s %-8s %8d %7.1f%%\n", $1, $2, $3, count[$1], 100 * count[$1] / keys }'
}

show_fingerprints() {
  local name
  for name in $(running_agents); do echo "  $name has the ring $(fingerprint "$name")"; done
}

show_event_delays() { # EVENT MEMBER
  local name
  for name in $(running_agents); do echo "  $name reported $2 as $1 after $(event_delay "$name" "$1" "$2") ms"; done
}

# first_free_port: prints the first of ten consecutive unused ports, whose cache ports (1000 higher) are unused too.
first_free_port() {
  local first port
  while true; do
    first=$((20000 + RANDOM % 10000))
    for ((port = first; port < first + 2 * ${#names[@]}; port++)); do
      ! grep -qiE ":($(printf '%04x|%04x' "$port" $((port + 1000)))) " /proc/net/{tcp,tcp6,udp,udp6} 2>/dev/null || continue 2
    done
    echo "$first"
    return
  done
}

# --- The chapters of the demo ---

five_form_a_cluster() {
  begin_chapter "Five processes form a cluster"
  local port name
  port=$(first_free_port)
  for name in "${names[@]}"; do address[$name]=127.0.0.1:$((port++)); done
  for name in "${names[@]}"; do control[$name]=127.0.0.1:$((port++)); done
  for name in "${names[@]}"; do start "$name"; done
  [[ -z $stay ]] || echo "  Watch it at http://${control[cache-1]}/"
  check "every process sees five live members" within 15 every_agent sees_alive 5
  check "all fingerprints agree" within 5 fingerprints_agree
  check "all five report the same owner for each of $keys keys" look_up_owners "$work/five"
  show_members "$work/five"
  show_fingerprints
}

one_is_killed() {
  begin_chapter "cache-3 is killed with SIGKILL"
  since=$EPOCHREALTIME
  kill -KILL "${pid[cache-3]}"
  close_input cache-3
  check "every survivor reported it as failed" within 15 every_agent has_reported failed cache-3
  show_event_delays failed cache-3
  check "all fingerprints agree again" within 5 fingerprints_agree
  check "the survivors report the same owner for each key" look_up_owners "$work/killed"
  check "only the keys of cache-3 moved" moved_only_from "$work/five" "$work/killed" cache-3
  check "cache-3 owns no keys" owns_none "$work/killed" cache-3
  echo "  $(count_moved "$work/five" "$work/killed" 1) of $keys keys moved"
  show_fingerprints
}

one_leaves() {
  begin_chapter "cache-5 leaves"
  local process=${pid[cache-5]}
  since=$EPOCHREALTIME
  echo leave >&"${input[cache-5]}"
  check "the process exited" within 10 has_exited "$process"
  close_input cache-5
  check "every survivor reported it as left" within 10 every_agent has_reported left cache-5
  show_event_delays left cache-5
  check "none reported it as failed" every_agent has_not_reported failed cache-5
  check "all fingerprints agree again" within 5 fingerprints_agree
  check "the survivors report the same owner for each key" look_up_owners "$work/left"
  check "only its keys moved" moved_only_from "$work/killed" "$work/left" cache-5
}

the_killed_one_returns() {
  begin_chapter "cache-3 restarts with the same name"
  since=$EPOCHREALTIME
  start cache-3
  check "every process sees four live members" within 15 every_agent sees_alive 4
  check "all fingerprints agree again" within 5 fingerprints_agree
  check "all four report the same owner for each key" look_up_owners "$work/returned"
  check "keys moved only to cache-3" moved_only_to "$work/left" "$work/returned" cache-3
  check "cache-3 owns all of its previous keys again" owns_all_it_had "$work/five" "$work/returned" cache-3
  show_members "$work/returned"
  show_fingerprints
}

a_cache_survives_a_rolling_restart() {
  begin_chapter "Three other processes share a cache, and restart one at a time"
  local port name
  port=$(first_free_port)
  for name in "${cache_members[@]}"; do address[$name]=127.0.0.1:$((port++)); done
  every_cache_member start_cache_member
  check "all three have joined the cache" within 25 every_cache_member shares_cache
  check "each of them reads the same $values values" every_cache_member reads_all_values
  check "the $((3 * values)) reads caused $values database queries, one for each value" has_database_queries "$values"
  for name in "${cache_members[@]}"; do
    check "$name has left, and a new process has taken its place" restart_cache_member "$name"
  done
  check "each of the new processes reads all $values values" every_cache_member reads_all_values
  check "no value was loaded again" has_database_queries "$values"
}

stay_up() {
  local lifering=$programs/lifering
  trap 'exit 0' INT TERM
  cat <<EOF

The cluster stays up until Ctrl-C. Open http://${control[cache-1]}/ and try in another terminal:

  $lifering members --at ${control[cache-1]}
  $lifering drain --wait --at ${control[cache-2]}
  $lifering uncordon --at ${control[cache-2]}
  kill -KILL ${pid[cache-4]}   # cache-4 crashes, and the next line brings it back
  $agent --name cache-4 --bind ${address[cache-4]} --cluster demo --profile local --control ${control[cache-4]} --seeds ${address[cache-1]}
EOF
  while sleep 0.5; do :; done
}

# --- Installing and building, behind one line of progress ---

# quietly TITLE COMMAND...: runs the command with its output in $log, and prints that log only if the command fails. On a
# terminal, it keeps rewriting one line with the title, the build's count of steps and the time.
quietly() {
  local title=$1 line steps=
  shift
  if ! "$@" 2>&1 | tee -a "$log" | while read -r -t 1 line || (($? > 128)); do
    [[ ! $line =~ ^\[[0-9]+/[0-9]+\] ]] || steps=" ${BASH_REMATCH[0]}"
    [[ ! -t 1 ]] || printf '\r\033[K%s%s, %d s' "$title" "$steps" "$SECONDS"
  done; then
    echo
    cat "$log"
    echo "$title failed. The output above is also in $log."
    exit 1
  fi
}

cd "$root"
if [[ -z ${DEMO_PROGRAMS:-} ]]; then
  log=$root/build/demo/demo.log
  mkdir -p "${log%/*}" && : >"$log"
  [[ -t 1 ]] || echo "Installing and building, which takes a few minutes the first time. The log is $log."
  # If sudo will need a password, it must request it before the progress line can overwrite its prompt.
  ((EUID == 0)) || bash cmake/install-deps.sh --check build || sudo -v || true
  quietly "Installing packages" bash cmake/install-deps.sh build
  quietly "Configuring" cmake --preset demo ${stay:+-D LIFERING_CONTROL=ON}
  quietly "Building" cmake --build --preset demo --target lifering-agent cache_member ${stay:+lifering-cli}
  [[ ! -t 1 ]] || printf '\r\033[KInstalled and built in %d s.\n' "$SECONDS"
fi

work=$(mktemp -d "${TMPDIR:-/tmp}/lifering-demo.XXXXXX")
trap cleanup EXIT
five_form_a_cluster
one_is_killed
one_leaves
the_killed_one_returns
a_cache_survives_a_rolling_restart

if ((${#failures[@]} > 0)); then
  echo "The demo failed:"
  printf '  %s\n' "${failures[@]}"
  exit 1
fi
echo "All checks passed."
[[ -z $stay ]] || stay_up
