#!/bin/bash
# Measures failover, leader stability, read replicas and traffic shares on real processes with
# default timers. All load passes through a balancer.
#
#   tests/bench/balancing.sh [--bin DIR] [--seconds N] EXPERIMENT...
#
#   failover    the write pause and the errors over 20 leader kills (1 minute)
#   stability   the number of elections under full load for --seconds (default 600)
#   replicas    reads and writes with 0 and 4 read replicas (4 minutes; needs root for cgroups)
#   shares      the nodes' shares of the reads under the performance policy (1 minute)
#
# --bin is the directory of the programs (default build/release/bin). Results are printed as
# "median (minimum to maximum)". The exit status is nonzero if a target is missed, and the logs are
# then kept. Requires curl 7.84, jq and the ports 4700 to 4772. Use an otherwise idle machine.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C # Numbers are parsed and printed with a decimal point.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
bin=$root/build/release/bin
stability_seconds=600
rounds=3
state_url=http://127.0.0.1:4701/state
cpu_period_us=20000 # A limited node may run for a tenth of each period.

pids=()    # Node PIDs by member number.
cgroups=() # Directories of the cgroups that currently exist.
missed_targets=0

fail() {
  echo "balancing.sh: $*" >&2
  exit 1
}

# Results. Each experiment appends JSON values to named series.

record() { jq -c "$2" "${3:-$work/load.json}" >> "$work/$1.series"; } # record SERIES FILTER [FILE]

query() { # query SERIES FILTER: applies the jq FILTER to the array of the series' values.
  jq -s -r '
    def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
    def rounded: if . >= 100 then round else . * 100 | round / 100 end;
    def spread: "\(median | rounded) (\(min | rounded) to \(max | rounded))";
    '"$2" "$work/$1.series"
}

report() { printf '  %-48s %s\n' "$1" "$(query "$2" "$3")"; } # report LABEL SERIES FILTER

target() { # target DESCRIPTION SERIES FILTER: the target is met if FILTER yields true.
  local verdict=met
  if [ "$(query "$2" "$3")" != true ]; then
    verdict=MISSED
    missed_targets=$((missed_targets + 1))
  fi
  echo "  target: $1: $verdict"
}

report_errors() { # Reports the failed calls of all loads in the current experiment.
  report "failed calls" failures 'map(.[]) | add // 0'
  target "no failed calls" failures 'all(length == 0)'
}

# The cluster.

http_get() { curl -sf --noproxy '*' --max-time 5 "$@"; }

balancer_state() { http_get "$state_url" | jq -c "$1"; }

leader_number() { balancer_state '.leader[1:] | tonumber'; }

ballot_round() { # Prints the highest round that a voter has promised. Every election raises it.
  http_get 'http://127.0.0.1:47[1-3]0/metrics' |
    awk '$1 == "synod_ballot_round" { print $2 }' | jq -es max
}

await_ready() { # await_ready COUNT: waits for a leader and COUNT ready backends.
  local deadline=$((SECONDS + 60))
  local filter='[.backends[] | select(.state == "ready")] | if any(.leader) then length else 0 end'
  until [ "$(balancer_state "$filter")" = "$1" ]; do
    [ $SECONDS -lt $deadline ] || fail "the balancer does not report a leader and $1 ready nodes"
    sleep 0.1
  done
}

start_voters() { # start_voters [FLAG...]: replaces all processes with 3 voters and a balancer.
  local pid i=0
  stop "${!running[@]}"
  member_flags=(--max-learners=4 "$@")
  start_cluster synod 3
  pids=()
  for pid in ${members[synod]}; do pids[++i]=$pid; done
  start_balancer synod-balancer 4700 # Also writes the 100 keys that the loads use.
  await_ready 3
}

add_replicas() { # Adds the read replicas m4 to m7.
  local i pid address deadline=$((SECONDS + 60))
  for i in 4 5 6 7; do
    # A cluster rejects new members until its voters have been connected for a few seconds.
    until "$bin/synodctl" "--endpoints=${addresses[synod-balancer]}" member add "m$i" --learner \
      "--peer-urls=http://127.0.0.1:47${i}1" &> "$work/add.log"; do
      [ $SECONDS -lt $deadline ] || fail "cannot add m$i: $(tail -n 1 "$work/add.log")"
      sleep 0.5
    done
    start_member synod "$i" "$(initial_cluster synod "$i")" existing
    pids[i]=$pid
    await_ready "$i"
  done
}

limit_cpu() { # Moves each node into its own cgroup, which is limited to 10% of a core.
  local i group quota=$((cpu_period_us / 10)) parent=/sys/fs/cgroup/cpu
  [ ! -e /sys/fs/cgroup/cgroup.controllers ] || parent=/sys/fs/cgroup
  for i in "${!pids[@]}"; do
    group=$parent/synod-bench-$$-m$i
    mkdir "$group" || fail "cannot create a cgroup in $parent; run this experiment as root"
    cgroups+=("$group")
    if [ -e "$group/cpu.max" ]; then
      echo "$quota $cpu_period_us" > "$group/cpu.max"
    elif [ -e "$group/cpu.cfs_quota_us" ]; then
      echo "$cpu_period_us" > "$group/cpu.cfs_period_us"
      echo "$quota" > "$group/cpu.cfs_quota_us"
    else
      fail "the cpu controller is not enabled; see $parent/cgroup.subtree_control"
    fi
    echo "${pids[i]}" > "$group/cgroup.procs"
  done
}

stop_all() { # Stops all processes, including paused ones, and removes the cgroups.
  stop "${stall_pid:-0}" # Otherwise, the job could pause its node again.
  kill -CONT "${!running[@]}" 2> /dev/null || true
  stop "${!running[@]}"
  [ ${#cgroups[@]} = 0 ] || rmdir "${cgroups[@]}"
  cgroups=()
}

# Stops the process PID for 40 of every 50 ms. It waits by reading from an empty pipe, because
# starting sleep(1) would distort such short intervals.
stall_repeatedly() {
  exec 3<> <(:)
  while kill -STOP "$1"; do
    read -r -t 0.04 -u 3 _ || true
    kill -CONT "$1"
    read -r -t 0.01 -u 3 _ || true
  done
}

# The load.

start_load() { # start_load FLAG...: starts a closed loop of calls through the balancer.
  local pid
  rm -f "$work/load.json"
  run load "$bin/synod-bench" "--endpoints=${addresses[synod-balancer]}" --keys=100 --fill=false \
    "--json=$work/load.json" "$@"
  load_pid=$pid
}

await_load() { # Waits for the load to end. Its results are then in $work/load.json.
  local status=0
  wait "$load_pid" || status=$?
  unset "running[$load_pid]"
  # The status 2 means that the run was completed but some calls failed.
  [ $status = 0 ] || [ $status = 2 ] || fail "the load failed: $(tail -n 1 "$work/load.log")"
  record failures '.failures // {}'
}

# record_windows SERIES COUNT SECONDS: for each of COUNT consecutive windows, records an array with
# the number of calls that each node received.
record_windows() {
  local i urls=()
  for ((i = 0; i <= $2; i++)); do urls+=("$state_url"); done
  # One process takes all samples, because starting a process under load would stretch the windows.
  http_get --rate "$((3600 / $3))/h" "${urls[@]}" |
    jq -c '.backends | sort_by(.name) | map(.calls_total)' > "$work/samples.series"
  query samples '[.[:-1], .[1:]] | transpose[] | transpose | map(.[1] - .[0])' > "$work/$1.series"
}

# The experiments.

experiment_failover() {
  local kill leader pid address
  echo "failover: 20 leader kills under 64 writers; the pause is the latency of the slowest write"
  start_voters
  for ((kill = 1; kill <= 20; kill++)); do
    leader=$(leader_number)
    start_load --operation=put --connections=8 --in-flight=8 --warmup=0.2s --duration=2s
    sleep 0.7
    kill -KILL "${pids[leader]}"
    stop "${pids[leader]}" 2> /dev/null # Suppresses the shell's "Killed" message.
    await_load
    record pauses .max_ms
    report "kill $kill (m$leader), pause in ms" pauses 'last | rounded'
    start_member synod "$leader" "$(initial_cluster synod 3)" existing
    pids[leader]=$pid
    await_ready 3
  done
  report "pause in ms" pauses spread
  target "median pause of at most 100 ms" pauses 'median <= 100'
}

experiment_stability() {
  echo "stability: 256 callers, half puts and half linearizable gets, for $stability_seconds s"
  start_voters --auto-compaction-retention=10s
  ballot_round > "$work/ballots.series"
  start_load --operation=mixed --read-percent=50 --warmup=0s "--duration=${stability_seconds}s"
  record_windows calls $((stability_seconds / 5)) 5
  await_load
  ballot_round >> "$work/ballots.series"
  record latency '{p99_ms, max_ms}'
  report "calls per second in 5 s windows" calls 'map(add / 5) | spread'
  report "latency in ms" latency 'last | "p99 \(.p99_ms | rounded), maximum \(.max_ms | rounded)"'
  report "ballot round" ballots '"\(first) before, \(last) after"'
  target "no elections" ballots 'first == last'
}

# measure SERIES FLAG...: runs a load and records its results. CPU use is in percent of a core.
measure() {
  local series=$1 leader balancer=${proxies[synod-balancer]} nodes
  shift
  leader=${pids[$(leader_number)]}
  nodes=$(IFS=, && echo "${pids[*]}")
  start_load "--processes=$nodes,$balancer" "$@"
  await_load
  record "$series" "
    .calls_per_second as \$rate | .cpu_us_per_call as \$us
    | def cpu(pid): \$us[pid | tostring] * \$rate / 1e4;
    {\$rate, p99_ms, leader_us: \$us[\"$leader\"], node_cpu: [cpu($nodes)],
     leader_cpu: cpu($leader), balancer_cpu: cpu($balancer), client_cpu: cpu($load_pid)}"
}

measure_limited_gets() { # measure_limited_gets SERIES
  limit_cpu
  # With fewer callers, batches are small, and latency rather than capacity limits the throughput.
  measure "$1" --operation=get --connections=8 --in-flight=512 --warmup=2s --duration=5s
  stop_all
}

measure_puts() { measure "$1" --operation=put --warmup=0.5s --duration=3s; } # measure_puts SERIES

compare_reads() {
  local round count process
  echo "replicas: 4,096 callers of linearizable gets, 10% of a core per node, $rounds rounds"
  for ((round = 1; round <= rounds; round++)); do
    start_voters
    measure_limited_gets gets-0
    start_voters
    add_replicas
    sleep 10 # The default duration of the balancer's slow start.
    measure_limited_gets gets-4
  done
  for count in 0 4; do
    report "$count replicas: gets per second" "gets-$count" 'map(.rate) | spread'
    report "$count replicas: node CPU in % of a core" "gets-$count" 'map(.node_cpu[]) | spread'
    for process in leader balancer client; do
      report "$count replicas: $process CPU in % of a core" "gets-$count" \
        "map(.${process}_cpu) | spread"
    done
  done
  paste "$work"/gets-{0,4}.series | jq '.rate as $base | input.rate / $base' > "$work/ratios.series"
  report "ratio of gets per second" ratios spread
  target "median ratio of at least 1.9" ratios 'median >= 1.9'
}

compare_writes() {
  local round series label
  echo "replicas: 256 callers of puts without CPU limits, $rounds rounds"
  for ((round = 1; round <= rounds; round++)); do
    start_voters
    measure_puts puts-0
    add_replicas
    measure_puts puts-4
    kill -STOP "${pids[7]}"
    measure_puts puts-paused
    stop_all
  done
  for series in 0 4 paused; do
    label="$series replicas"
    [ $series != paused ] || label="4 replicas, 1 paused"
    report "$label: puts per second" "puts-$series" 'map(.rate) | spread'
    report "$label: p99 in ms" "puts-$series" 'map(.p99_ms) | spread'
    report "$label: leader CPU per put in us" "puts-$series" 'map(.leader_us) | spread'
  done
}

experiment_replicas() {
  compare_reads
  compare_writes
}

record_shares() { # record_shares SERIES COUNT: records percentages for COUNT windows of 2 s.
  start_load --operation=get --warmup=2s "--duration=$((2 * $2 + 2))s"
  sleep 2
  record_windows calls "$2" 2
  await_load
  record "$1" '[.[] / add * 100]' "$work/calls.series"
}

experiment_shares() {
  local i slow pid
  echo "shares: 256 callers of linearizable gets under the performance policy, in 2 s windows"
  start_voters
  record_shares equal 15
  query equal 'to_entries[] | "  window \(.key + 1): \(.value | map("\(rounded)%") | join(" "))"'
  for i in 1 2 3; do report "share of m$i in %" equal "map(.[$i - 1]) | spread"; done
  target "33 +- 7% for every node in every window" equal 'flatten | min >= 26 and max <= 40'

  slow=$(($(leader_number) % 3 + 1))
  run stall stall_repeatedly "${pids[slow]}"
  stall_pid=$pid
  record_shares stalled 5
  report "share of a follower stopped 40 of 50 ms in %" stalled "map(.[$slow - 1]) | spread"
  target "under 3% in every window" stalled "map(.[$slow - 1]) | max < 3"
}

clean_up() { # EXIT trap.
  local status=$?
  stop_all
  if [ $status = 0 ]; then
    rm -rf "$work"
  else
    rm -rf "$work/synod"
    echo "balancing.sh: the logs are in $work" >&2
  fi
}

experiments=()
while [ $# -gt 0 ]; do
  case $1 in
    --bin) bin=${2:?--bin needs a directory} && shift ;;
    --seconds) stability_seconds=${2:?--seconds needs a number} && shift ;;
    failover | stability | replicas | shares) experiments+=("$1") ;;
    --help | -h) sed -n '2,/^set /{/^set /d; s/^# \{0,1\}//; p}' "$0" && exit 0 ;;
    *) fail "unknown argument '$1'; see --help" ;;
  esac
  shift
done
[ ${#experiments[@]} -gt 0 ] || fail "expected failover, stability, replicas or shares; see --help"
[[ $stability_seconds =~ ^[1-9][0-9]*$ && $stability_seconds -ge 5 ]] ||
  fail "--seconds is '$stability_seconds'; expected a whole number of at least 5"
for program in synod-node synod-balancer synod-bench synodctl; do
  [ -x "$bin/$program" ] || fail "$bin/$program is missing; run deploy/build.sh release"
done

mkdir -p "$root/build/bench"
work=$(mktemp -d "$root/build/bench/balancing.XXXXXX")
# shellcheck source=tests/support/launch/cluster.sh
source "$root/tests/support/launch/cluster.sh"
trap clean_up EXIT
for experiment in "${experiments[@]}"; do
  rm -f "$work"/*.series
  "experiment_$experiment"
  stop_all
  report_errors
done
[ $missed_targets = 0 ] || fail "missed targets: $missed_targets"
