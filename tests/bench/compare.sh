#!/bin/bash
# Benchmarks Synod against the latest etcd, HAProxy and nginx with the same workloads, client,
# machine and disk. The systems alternate within each round, so that background noise affects them
# equally. Writes docs/benchmarks.md and its plots.
#
#   tests/bench/compare.sh                       5 rounds, about 30 minutes
#   tests/bench/compare.sh --quick               3 short rounds, about 3 minutes
#   ... --quick --seconds=2 --keys=1000000       set the run duration and the maximum key count
#   tests/bench/compare.sh --output=/tmp/page    write to a directory other than docs
#
# Requires build/release. The script installs or unpacks any other missing dependencies
# (deploy/packages.sh bench) and builds etcd on the first run (newest_etcd.sh). Raw results are kept
# in build/bench/results.jsonl.
set -euo pipefail
shopt -s inherit_errexit

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
here=$root/tests/bench
bin=$root/build/release/bin
output=$root/docs
rounds=5 seconds=3 growth_rounds=3 growth_seconds=1 warmup=0.5
member_counts='1 5' value_sizes='16 256 4096 32768' max_keys=1000000
for argument in "$@"; do
  case $argument in
    --quick)
      rounds=3 seconds=0.5 growth_rounds=1 growth_seconds=0.3 warmup=0.1
      member_counts=1 value_sizes='16 256 4096' max_keys=10000
      ;;
    --seconds=*) seconds=${argument#*=} ;;
    --keys=*) max_keys=${argument#*=} ;;
    --output=*) output=${argument#*=} ;;
    *) echo "compare.sh: unknown argument '$argument'; allowed: --quick, --seconds=N, --keys=N, --output=DIR" >&2 && exit 1 ;;
  esac
done

fail() {
  echo "compare.sh: $*" >&2
  exit 1
}
for program in synod-node synod-balancer synod-bench bench-plot watch-bench; do
  [ -x "$bin/$program" ] || fail "$bin/$program is missing; run deploy/build.sh release"
done
"$root/deploy/packages.sh" bench
PATH=$PATH:$root/build/third_party/usr/bin:$root/build/third_party/usr/sbin:/usr/sbin
export LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$root/build/third_party/usr/lib/$(uname -m)-linux-gnu
etcd=$("$here/newest_etcd.sh")

mkdir -p "$root/build/bench" "$output"
work=$(mktemp -d "$root/build/bench/data.XXXXXX")
results=$root/build/bench/results.jsonl
: > "$results"
# shellcheck source=tests/bench/clusters.sh
source "$here/clusters.sh"
trap 'stop "${!running[@]}"; rm -rf "$work"' EXIT

numbers_to_json() { # numbers_to_json NUMBER...: prints a JSON array.
  jq -cn '[$ARGS.positional[] | tonumber]' --args "$@"
}

# measure LOAD SIDE CLUSTER X ENDPOINTS FLAG...: runs synod-bench and appends one line to $results.
# LOAD is the name of the workload. SIDE is the system or proxy under test (a "plain-" proxy does
# generic gRPC proxying; see clusters.sh), and CLUSTER is the cluster that serves the requests. X is
# the round number or the value of the scaling parameter.
measure() {
  local load=$1 side=$2 cluster=$3 x=$4 endpoints=$5 out=$work/out.json processes
  shift 5
  processes="${members[$cluster]}${proxies[$side]:-}"
  timeout 300 "$bin/synod-bench" "--endpoints=$endpoints" "${client_flags[@]}" "--warmup=${warmup}s" --format=json \
    "--processes=$(tr -s ' ' , <<< "${processes% }")" "$@" > "$out" 2>> "$work/failures" ||
    echo "  $load, $side: $(jq -c .failures "$out" || tail -n 1 "$work/failures")" >&2
  # shellcheck disable=SC2086 # Word splitting is intended.
  jq -c --arg load "$load" --arg side "$side" --argjson x "$x" \
    --argjson members "$(numbers_to_json ${members[$cluster]})" \
    --argjson proxy "$(numbers_to_json ${proxies[$side]:-})" '
      .cpu_us_per_call as $used
      | def used($processes): [$processes[] | $used[tostring] // 0] | add // 0;
      . + {$load, $side, $x, members_us: used($members), proxy_us: used($proxy)}
      | .client_us = ([$used[]] | add) - .members_us - .proxy_us
      | del(.cpu_us_per_call)' "$out" >> "$results"
}

half_rate() { # half_rate LOAD: prints half of etcd's throughput in the first round.
  jq -s --arg load "$1" 'map(select(.load == $load and .side == "etcd"))[0].calls_per_second / 2 | floor' "$results"
}

# Workloads that run against both systems, in the format name|target|flags. The target is either the
# leader or all members. A "-one" workload has one call in flight, and a "-half" workload is limited
# to half of etcd's throughput.
many='--connections=8 --in-flight=32'
one='--connections=1 --in-flight=1'
loads=(
  "get-leader|leader|--operation=get $many"
  "get|all|--operation=get $many"
  "serializable-get|all|--operation=serializable-get $many"
  "put|all|--operation=put $many"
  "serializable-get-one|leader|--operation=serializable-get $one"
  "get-one|leader|--operation=get $one"
  "put-one|leader|--operation=put $one"
  "get-half|all|--operation=get $many"
  "put-half|all|--operation=put $many"
  "txn|leader|--operation=txn --txn-puts=100 --value-bytes=256 --first-key=100000 --connections=4 --in-flight=4"
  "range|all|--operation=range --range-keys=10000 --connections=3 --in-flight=1"
)
proxy_loads=(get serializable-get put)
tls_loads=(get put)

run_round() { # run_round NUMBER
  local round=$1 line load target flags side endpoints
  for line in "${loads[@]}"; do
    IFS='|' read -r load target flags <<< "$line"
    [[ $load == *-half ]] && flags+=" --rate=$(half_rate "${load%-half}")"
    for side in synod etcd; do
      endpoints=${addresses[$side]}
      [ "$target" = all ] || endpoints=$(leader_of "$side")
      # shellcheck disable=SC2086 # Word splitting is intended.
      measure "$load" "$side" "$side" "$round" "$endpoints" "--duration=${seconds}s" --fill=false $flags
    done
  done
  for load in "${proxy_loads[@]}"; do
    for side in synod-balancer haproxy nginx; do
      [ $side = synod-balancer ] && cluster=synod || cluster=etcd
      # shellcheck disable=SC2086
      measure "proxy-$load" $side $cluster "$round" "${addresses[$side]}" \
        "--duration=${seconds}s" --fill=false "--operation=$load" $many
    done
  done
  for side in plain-balancer plain-haproxy; do
    # shellcheck disable=SC2086
    measure any-call $side synod "$round" "${addresses[$side]}" \
      "--duration=${seconds}s" --fill=false --operation=serializable-get $many
    # shellcheck disable=SC2086
    measure any-call-one $side synod "$round" "${addresses[$side]}" \
      "--duration=${seconds}s" --fill=false --operation=serializable-get $one
  done
}

run_tls_round() { # run_tls_round NUMBER
  local load side
  for load in "${tls_loads[@]}"; do
    for side in synod etcd; do
      # shellcheck disable=SC2086
      measure "tls-$load" $side $side "$1" "${addresses[$side]}" \
        "--duration=${seconds}s" --fill=false "--operation=$load" $many
    done
  done
}

measure_scaling() { # measure_scaling PARAMETER X FLAG...: runs gets and puts with PARAMETER = X.
  local parameter=$1 x=$2 side round operation fill=true
  shift 2
  for ((round = 1; round <= growth_rounds; round++)); do
    for operation in get put; do
      for side in synod etcd; do
        measure "growth-$parameter-$operation" $side $side "$x" "${addresses[$side]}" \
          "--duration=${growth_seconds}s" "--fill=$fill" "--operation=$operation" "$@"
      done
      fill=false
    done
  done
}

# record_memory LOAD KEYS SIDE...: records each member's RSS in bytes, with and without mapped
# files.
record_memory() {
  local side process
  for side in "${@:3}"; do
    for process in ${members[$side]}; do
      awk -v name="$1" -v side="$side" -v x="$2" '/^VmRSS/ { rss = $2 } /^RssFile/ { file = $2 }
        END { printf "{\"load\":\"%s\",\"side\":\"%s\",\"x\":%d,\"rss\":%d,\"anonymous_rss\":%d}\n", name, side, x, rss * 1024, (rss - file) * 1024 }' \
        "/proc/$process/status" >> "$results"
    done
  done
}

# measure_watchers SIDE ROUND: runs watch-bench against a new single-member cluster, so that one
# process does all the work.
measure_watchers() {
  start_cluster "$1" 1
  timeout 600 "$bin/watch-bench" "${addresses[$1]}" "${members[$1]}" "$max_keys" |
    jq -cR --arg side "$1" --argjson x "$2" \
      'split("\t") | {load: "watch \(.[0])", $side, $x, value: (.[1] | tonumber)}' >> "$results"
}

cpu_utilization() { # Prints the machine's CPU utilization over two seconds, in percent.
  { grep '^cpu ' /proc/stat && sleep 2 && grep '^cpu ' /proc/stat; } |
    awk '{ all = 0; for (i = 2; i <= 9; i++) all += $i; idle = $5 + $6 }
      NR == 1 { all1 = all; idle1 = idle } END { printf "%.0f", 100 - 100 * (idle - idle1) / (all - all1) }'
}

log() { echo "$(date +%T) $*" >&2; }

etcd_version=$("$etcd" --version | awk 'NR == 1 { print $3 }')
busy_before=$(cpu_utilization)
log "starting three-member clusters of Synod and etcd $etcd_version"
start_cluster synod 3
start_cluster etcd 3
start_proxies
for side in synod etcd; do
  "$bin/synod-bench" "--endpoints=${addresses[$side]}" --duration=100ms --warmup=0s > /dev/null
done
for ((round = 1; round <= rounds; round++)); do
  log "round $round of $rounds"
  run_round "$round"
done
# shellcheck disable=SC2086 # Word splitting is intended.
stop ${proxies[synod-balancer]} ${proxies[haproxy]} ${proxies[nginx]%% *} ${proxies[plain-balancer]} ${proxies[plain-haproxy]}

# shellcheck disable=SC2086 # Word splitting is intended.
{
  log "scaling with connection count"
  for count in 1 8 64 256; do
    measure_scaling connections $count "--connections=$count" "--in-flight=$((256 / count))"
  done
  log "scaling with value size"
  for bytes in $value_sizes; do
    measure_scaling bytes $bytes "--value-bytes=$bytes" --keys=1000 --first-key=200000 $many
  done
  log "scaling with member count"
  measure_scaling members 3 $many
  for count in $member_counts; do
    start_cluster synod $count
    start_cluster etcd $count
    measure_scaling members $count $many
  done
}
start_cluster synod 3
start_cluster etcd 3
for ((keys = 1000; keys <= max_keys; keys *= 10)); do
  log "scaling with key count: $keys"
  # shellcheck disable=SC2086
  measure_scaling keys $keys "--keys=$keys" --value-bytes=256 $many
done
record_memory memory "$max_keys" synod etcd
log "measuring memory with ten times as many keys"
timeout 1800 "$bin/synod-bench" "--endpoints=${addresses[synod]}" "--keys=$((10 * max_keys))" \
  --value-bytes=256 --operation=get "--duration=${seconds}s" > /dev/null
record_memory more-memory $((10 * max_keys)) synod

for ((round = 1; round <= growth_rounds; round++)); do
  log "watchers, round $round of $growth_rounds"
  measure_watchers synod "$round"
  measure_watchers etcd "$round"
done

enable_tls
start_cluster synod 3
start_cluster etcd 3
for side in synod etcd; do
  "$bin/synod-bench" "--endpoints=${addresses[$side]}" "${client_flags[@]}" --duration=100ms --warmup=0s > /dev/null
done
for ((round = 1; round <= rounds; round++)); do
  log "with TLS, round $round of $rounds"
  run_tls_round "$round"
done

stop "${!running[@]}"
busy_after=$(cpu_utilization)
jq -cn --arg etcd "$etcd_version" \
  --arg haproxy "$(haproxy -v | awk 'NR == 1 { sub(/-.*/, "", $3); print $3 }')" \
  --arg nginx "$(nginx -v 2>&1 | sed 's|.*/||')" --arg date "$(date -u +%F)" --argjson cores "$(nproc)" \
  --argjson busy "[$busy_before, $busy_after]" --argjson rounds "$rounds" \
  --argjson seconds "$seconds" --argjson growth_rounds "$growth_rounds" --argjson growth_seconds "$growth_seconds" \
  '{load: "run"} + $ARGS.named' >> "$results"
"$here/page.sh" "$results" "$output"
log "wrote $output/benchmarks.md"
