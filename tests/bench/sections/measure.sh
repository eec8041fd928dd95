# Functions that the sections of compare.sh share. A section appends JSON lines to $results. In each
# line, "load" names the workload, "side" names the system or proxy under test, and "x" is the round
# number or the value of a scaling parameter.

sides=(synod etcd) # The sides that the current section compares.
dataset=()         # synod-bench flags that describe the stored keys.
declare -A backends=([synod-balancer]=synod [plain-balancer]=synod [plain-haproxy]=synod
  [haproxy]=etcd [nginx]=etcd)
one_client=(--connections=1 --in-flight=1)

record() { # record LOAD SIDE X: appends the JSON objects on standard input to $results.
  jq -c --arg load "$1" --arg side "$2" --argjson x "$3" '{$load, $side, $x} + .' >> "$results"
}

comma_separated() { xargs <<< "$*" | tr ' ' ,; }

free_bytes() { df --block-size=1 --output=avail "$work" | awk 'NR == 2 { print $1 }'; }

require_space() { # require_space GB
  local free
  free=$(free_bytes)
  ((free >= $1 * 10 ** 9 / divisor)) ||
    fail "$section needs $1 GB of disk space, but $((free / 10 ** 9)) GB are free; see --data"
}

# bench SIDE FLAG...: runs synod-bench and prints its result. Returns only when the side's processes
# are idle and the disk is synced, so that no deferred work is charged to the next measurement.
bench() {
  local side=$1 cluster=${backends[$1]:-$1}
  shift
  "$bin/synod-bench" "--endpoints=${addresses[$side]}" "${client_flags[@]}" "${dataset[@]}" \
    "--processes=$(comma_separated "${members[$cluster]}" "${proxies[$side]:-}")" "--disk=$work" \
    --fill=false "--seed=$RANDOM" "--warmup=$warmup" "--duration=$short" --write-out=json "$@"
}

settle() { # settle SIDE: waits for the side's deferred work.
  bench "$1" --operation=get --keys=1 --value-bytes=0 --warmup=0s --duration=1ms > /dev/null
}

write_keys() { # write_keys ADDRESS FIRST COUNT: writes each key once, unless a write fails.
  local attempt
  for attempt in 1 2 3; do
    "$bin/synod-bench" "--endpoints=$1" "${client_flags[@]}" "${dataset[@]}" "--first-key=$2" \
      "--keys=$3" --operation=get "${one_client[@]}" --warmup=0s --duration=1ms > /dev/null &&
      return
    sleep 5
  done
  fail "cannot write the keys to $1 after $attempt attempts"
}

# start_filled KEYS VALUE_BYTES [MEMBERS [FLAG...]]: starts a cluster for each side and writes all
# keys.
start_filled() {
  local keys=$(($1 / divisor)) side leader first step=50000
  dataset=("--keys=$keys" "--value-bytes=$2" "${@:4}")
  for side in "${sides[@]}"; do
    start_cluster "$side" "${3:-3}"
    leader=$(leader_of "$side")
    for ((first = 0; first < keys; first += step)); do
      write_keys "$leader" $first $((keys - first < step ? keys - first : step))
    done
    settle "$side"
  done
}

# Loads the databases of all sides into the page cache. Some virtual machines evict idle pages even
# if memory is free, which would favor the side that was filled last. Pages that have been read
# twice count as active.
warm_page_cache() {
  local side file
  for side in "${sides[@]}"; do
    for file in "$work/$side"/m*/{state*/*,member/snap/db}; do
      # A pattern may match nothing, and a member may delete a file at any time.
      for _ in 1 2; do dd "if=$file" of=/dev/null bs=256K 2> /dev/null || true; done
    done
  done
}

# alternate FUNCTION ARGUMENT...: calls FUNCTION SIDE ROUND ARGUMENT... for all rounds and sides.
# Each round starts with a different side.
alternate() {
  local round i
  for ((round = 1; round <= rounds; round++)); do
    for i in "${!sides[@]}"; do "$1" "${sides[(round + i) % ${#sides[@]}]}" "$round" "${@:2}"; done
  done
}

limit_rounds() { rounds=$((rounds < $1 ? rounds : $1)); }

measure() { # measure SIDE X LOAD FLAG...: records one run of synod-bench.
  local side=$1 x=$2 load=$3 out=$work/out.json
  shift 3
  if ! bench "$side" "$@" > "$out"; then
    [ -s "$out" ] || fail "$load did not run on $side"
    log "$load, $side: $(jq -c .failures "$out")"
  fi
  jq --argjson members "[$(comma_separated "${members[${backends[$side]:-$side}]}")]" \
    --argjson proxy "[$(comma_separated "${proxies[$side]:-}")]" '
      .cpu_us_per_call as $used
      | def used($processes): [$processes[] | $used[tostring] // 0] | add // 0;
      . + {members_us: used($members), proxy_us: used($proxy), members: ($members | length)}
      | .client_us = ([$used[]] | add) - .members_us - .proxy_us
      | del(.cpu_us_per_call)' "$out" | record "$load" "$side" "$x"
}

measure_at_leader() { measure "$@" "--endpoints=$(leader_of "$1")"; }

# memory_of SIDE: prints the highest resident memory of any member as JSON: the current value, the
# current value without mapped files, and the peak since the member started.
memory_of() {
  local process files=()
  for process in ${members[$1]}; do files+=("/proc/$process/status"); done
  awk '{ mb = $2 * 1024 / 1e6; if (mb > max[$1]) max[$1] = mb }
    END { printf "{\"rss_mb\": %f, \"anonymous_mb\": %f, \"peak_mb\": %f}\n",
      max["VmRSS:"], max["RssAnon:"], max["VmHWM:"] }' "${files[@]}"
}

timed() { # timed COMMAND...: runs COMMAND and sets $elapsed, in seconds.
  local start=${EPOCHREALTIME/[.,]/}
  "$@"
  elapsed=$((${EPOCHREALTIME/[.,]/} - start))e-6
}
