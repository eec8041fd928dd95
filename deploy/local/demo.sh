#!/bin/bash
# Shows how the balancer handles a slow node and the death of the leader. Takes about a minute.
#
#   deploy/local/demo.sh                  use the local cluster, and start it if necessary
#   SYNOD_PORT=2479 deploy/local/demo.sh  use port 2479, as with up.sh
#
# First slows down one follower and measures reads under each balancing policy. Then kills the
# leader under write load. The cluster needs at least three nodes and may use TLS (up.sh --tls).
# The load overwrites 100 keys with the prefix bench/.
#
# On exit, including after Ctrl-C, the script resumes the follower, restores the policy and restarts
# the killed node. The cluster keeps running. The exit status is nonzero if any call failed.
set -euo pipefail
# shellcheck source=deploy/local/cluster.sh
source "$(dirname "${BASH_SOURCE[0]}")/cluster.sh"
export LC_ALL=C # Numbers are parsed and printed with a decimal point.

reads_per_second=1000
writes_per_second=500

# These variables tell restore_cluster what to undo.
original_policy=
load_pid=
stall_pid=
slow_node_pid=
killed_node=

start_cluster() {
  SYNOD_PORT=$port "$scripts/up.sh"
}

is_cluster_running() {
  local i count
  count=$(recorded_nodes)
  for ((i = 1; i <= ${count:-1}; i++)); do running_pid "n$i" > /dev/null || return 1; done
  running_pid balancer > /dev/null
}

admin_get() {
  curl -sf --noproxy '*' --max-time 5 "${ca_flags[@]}" "$scheme://$admin$1" ||
    fail "cannot read $scheme://$admin$1; see $state/balancer.log"
}

# Prints a top-level string field of the balancer's /state endpoint.
balancer_state() {
  admin_get /state | sed -n "s/^  \"$1\": \"\\(.*\\)\",\$/\\1/p"
}

# Prints the values of the metric synod_balancer_backend_NAME on one line, in the order n1, n2, ...
backend_metric() {
  admin_get /metrics | awk -v metric="synod_balancer_backend_$1{" -v nodes="$nodes" '
    index($0, metric) == 1 && match($0, /backend="n[0-9]"/) { value[substr($0, RSTART + 10, 1)] = $2 }
    END { for (i = 1; i <= nodes; i++) printf "%.0f%s", value[i], (i < nodes ? " " : "\n") }'
}

set_policy() {
  "$bin/synodctl" "${ca_flags[@]}" "--admin=$admin_grpc" lb policy "$1" > /dev/null
}

# Waits until the balancer knows the leader and all nodes are ready. Sets $leader.
await_healthy_cluster() {
  local ready deadline=$((SECONDS + 30))
  while true; do
    leader=$(balancer_state leader)
    ready=$(backend_metric ready)
    [[ -z $leader || $ready == *0* ]] || return 0
    [ $SECONDS -lt $deadline ] ||
      fail "the cluster has no leader, or a node is not ready; see $scheme://$admin/"
    sleep 0.2
  done
}

# Stops the process PID for 40 of every 50 ms, for as long as this script runs. It waits by reading
# from an empty pipe, because starting sleep(1) would distort such short intervals.
stall_repeatedly() {
  exec 3<> <(:)
  while kill -0 $$ 2> /dev/null && kill -STOP "$1"; do
    read -r -t 0.04 -u 3 _ || true
    kill -CONT "$1"
    read -r -t 0.01 -u 3 _ || true
  done
}

# Terminates a background job of this script and waits for it. Does nothing if PID is empty.
stop_job() {
  [ -n "$1" ] || return 0
  kill "$1" 2> /dev/null || true
  wait "$1" 2> /dev/null || true
}

resume_slow_node() {
  stop_job "$stall_pid" # Otherwise, the job could stop the node again.
  [ -z "$slow_node_pid" ] || kill -CONT "$slow_node_pid"
  stall_pid=
  slow_node_pid=
}

# start_load OPERATION RATE WARMUP_SECONDS SECONDS
# The load is an open loop, so the latencies include the time that calls wait behind a stall.
start_load() {
  "$bin/synod-bench" "--endpoints=$balancer_address" "${bench_tls[@]}" --keys=100 \
    "--operation=$1" "--rate=$2" "--warmup=${3}s" "--duration=${4}s" > "$report" 2>&1 &
  load_pid=$!
}

# Waits for the load to end. Sets $errors and adds it to $total_errors.
await_load() {
  local status=0
  wait "$load_pid" || status=$?
  load_pid=
  # The status 2 means that the run was completed but some calls failed.
  [ "$status" = 0 ] || [ "$status" = 2 ] || fail "the load failed: $(tail -n 1 "$report")"
  errors=$(awk '$1 == "failed" { sum += $2 } END { print sum + 0 }' "$report")
  total_errors=$((total_errors + errors))
}

# Prints a latency statistic of the last load, such as p50 or max, in milliseconds.
latency() {
  awk -v name="$1" '
    $1 == "latency" { for (i = 2; i < NF; i++) if ($i == name) printf "%.1f", $(i + 1) }' "$report"
}

print_load_problems() {
  sed -n -E 's/^(failed|skipped) +/  \1: /p' "$report"
}

# print_shares BEFORE AFTER
# Prints each node's share of the calls between two samples of backend_metric.
print_shares() {
  awk -v before="$1" -v after="$2" 'BEGIN {
    nodes = split(before, old, " ")
    split(after, new, " ")
    for (i = 1; i <= nodes; i++) total += new[i] - old[i]
    for (i = 1; i <= nodes; i++) printf " %9.1f%%", (total > 0 ? 100 * (new[i] - old[i]) / total : 0)
  }'
}

measure_policy() {
  local policy=$1 warmup=2 before after
  [ "$policy" != weighted ] || warmup=12 # Load-based weights take effect after 10 s.
  set_policy "$policy"
  start_load get "$reads_per_second" "$warmup" 4
  sleep "$warmup"
  before=$(backend_metric calls_total)
  await_load
  after=$(backend_metric calls_total)
  printf '%-14s%s %8s %8s %7s\n' "$policy" "$(print_shares "$before" "$after")" \
    "$(latency p50)" "$(latency p99)" "$errors"
  print_load_problems
}

compare_policies() {
  local slow=n1 i label policy
  await_healthy_cluster
  [ "$leader" != n1 ] || slow=n2
  slow_node_pid=$(running_pid "$slow") || fail "$slow is not running; see $state/$slow.log"
  echo "Sending $reads_per_second linearizable reads per second. The leader is $leader."
  echo "The follower $slow is stopped for 40 of every 50 ms."
  echo
  stall_repeatedly "$slow_node_pid" &
  stall_pid=$!
  printf '%-14s' policy
  for ((i = 1; i <= nodes; i++)); do
    label=n$i
    [ "$label" != "$slow" ] || label+=" (slow)"
    printf ' %10s' "$label"
  done
  printf ' %8s %8s %7s\n' "p50 ms" "p99 ms" errors
  for policy in "${policies[@]}"; do measure_policy "$policy"; done
  resume_slow_node
}

kill_leader_under_load() {
  local pid
  start_load put "$writes_per_second" 2 5
  sleep 4
  leader=$(balancer_state leader)
  pid=$(running_pid "$leader") || fail "the balancer reports no running leader"
  echo "Sending $writes_per_second writes per second, and killing the leader $leader with SIGKILL."
  echo
  killed_node=$leader
  kill -KILL "$pid"
  await_load
  leader=$(balancer_state leader)
  printf '%-24s %s\n' "new leader" "${leader:-none}" \
    "acknowledged writes" "$(awk '$1 == "calls" { print $2 }' "$report")" \
    "median latency" "$(latency p50) ms" \
    "pause (slowest write)" "$(latency max) ms" \
    errors "$errors"
  print_load_problems
}

# EXIT trap. Attempts every step, even if an earlier step fails.
restore_cluster() {
  local status=$?
  set +e
  trap '' INT # A second Ctrl-C must not leave a node stopped.
  resume_slow_node
  stop_job "$load_pid"
  rm -f "$report"
  set_policy "$original_policy" || status=1
  if [ -n "$killed_node" ]; then
    if start_cluster > /dev/null; then
      printf '\nRestarted %s.\n' "$killed_node"
    else
      echo "${0##*/}: could not restart $killed_node; run deploy/local/up.sh" >&2
      status=1
    fi
  fi
  exit "$status"
}

case "$#:${1:-}" in
  0:) ;;
  1:--help | 1:-h) usage && exit 0 ;;
  *) fail "unknown argument '$*'; allowed: --help, or nothing" ;;
esac
if ! is_cluster_running; then
  echo "Starting the local cluster. If Synod has not been built yet, this takes several minutes."
  start_cluster > /dev/null
fi
nodes=$(recorded_nodes)
[ "$nodes" -ge 3 ] ||
  fail "the cluster has $nodes node, but at least 3 are required; first run deploy/local/down.sh --wipe"

scheme=http
ca_flags=() # For curl and synodctl.
bench_tls=()
if [ -d "$tls" ]; then
  scheme=https
  ca_flags=(--cacert "$tls/ca.crt")
  bench_tls=("--cacert=$tls/ca.crt")
fi

original_policy=$(balancer_state policy)
report=$(mktemp)
total_errors=0
trap restore_cluster EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
compare_policies
echo
await_healthy_cluster
kill_leader_under_load
[ "$total_errors" = 0 ] || fail "$total_errors calls failed; see $state/*.log"
