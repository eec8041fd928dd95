# The sections of compare.sh that isolate single costs, mostly with 10,000 keys of 128 bytes.

section_small() {
  local operation rate
  start_filled 10000 128
  alternate measure_at_leader get-leader --operation=get
  alternate measure serializable-get --operation=serializable-get
  for operation in serializable-get get put; do
    alternate measure_at_leader "$operation-one" "--operation=$operation" "${one_client[@]}" \
      "--duration=$shortest"
  done
  for operation in get put; do
    rate=$(bench etcd "--operation=$operation" | jq '.calls_per_second / 2 | ceil')
    alternate measure "$operation-half" "--operation=$operation" "--rate=$rate"
  done
  alternate measure range --operation=range "--range-keys=$((10000 / divisor))" \
    --connections=3 --in-flight=1
}

# measure_stalls LOAD KEYS VALUE_BYTES RATE: records each second of a fixed-rate load.
measure_stalls() {
  local side
  start_filled "$2" "$3"
  for side in "${sides[@]}"; do
    bench "$side" --operation=put "--rate=$4" --warmup=0s \
      "--duration=$((3 * minute_ms / 2))ms" "--compact-interval=$((minute_ms / 3))ms" \
      "--report-interval=$((minute_ms / 60))ms" |
      grep elapsed_seconds | record "$1" "$side" 0
  done
  for side in "${sides[@]}"; do remove_cluster "$side"; done
}

# Records the slowest synchronous append of each second while no cluster runs. Some virtual disks
# pause periodically, and those pauses must not be attributed to the systems under test.
measure_disk_stalls() {
  local second end start elapsed slowest
  head -c 512K /dev/urandom > "$work/block"
  for ((second = 1; second <= 90; second++)); do
    end=$((${EPOCHREALTIME/[.,]/} + minute_ms * 1000 / 60)) slowest=0
    while start=${EPOCHREALTIME/[.,]/} && ((start < end)); do
      dd "if=$work/block" "of=$work/appended" bs=512K oflag=append,dsync conv=notrunc status=none
      elapsed=$((${EPOCHREALTIME/[.,]/} - start))
      slowest=$((elapsed > slowest ? elapsed : slowest))
      sleep 0.005
    done
    echo "{\"max_us\": $slowest, \"elapsed_seconds\": $second}"
  done | record disk-stalls disk 0
}

section_stalls() {
  require_space 10
  measure_stalls stalls 10000 4096 2000
  sides=(synod ${baseline:+baseline})
  measure_stalls stalls-256b 500000 256 8000
  measure_disk_stalls
}

section_tls() {
  enable_tls
  start_filled 10000 128
  alternate measure tls-get --operation=get
  alternate measure tls-put --operation=put
}

section_proxies() {
  local operation
  start_filled 10000 128
  start_proxies
  sides=(synod-balancer haproxy nginx)
  for operation in get put; do alternate measure "proxy-$operation" "--operation=$operation"; done
  sides=(plain-balancer plain-haproxy)
  alternate measure any-call --operation=serializable-get
  alternate measure any-call-one --operation=serializable-get "${one_client[@]}" \
    "--duration=$shortest"
  jq -n --arg haproxy "$(haproxy -v | awk 'NR == 1 { sub(/-.*/, "", $3); print $3 }')" \
    --arg nginx "$(nginx -v 2>&1 | sed 's|.*/||')" '$ARGS.named' | record proxy-versions machine 0
}

# measure_watchers SIDE ROUND: uses a new single-member cluster, so that one process does all the
# work.
measure_watchers() {
  start_cluster "$1" 1
  timeout 600 "$bin/watch-bench" deliver "${addresses[$1]}" "${members[$1]}" |
    jq -R 'split("\t") | {load: "watch \(.[0])", value: (.[1] | tonumber)}' | record watch "$1" "$2"
  remove_cluster "$1"
}

section_watchers() {
  limit_rounds 3
  alternate measure_watchers
}

measure_scaling() { # measure_scaling SIDE ROUND PARAMETER VALUE FLAG...
  local operation
  for operation in get put; do
    measure "$1" "$4" "growth-$3-$operation" "--operation=$operation" "--duration=$shortest" \
      "${@:5}"
  done
}

section_scaling() {
  local count
  limit_rounds 3
  for count in 1 5 3; do
    start_filled 10000 128 $count
    alternate measure_scaling members $count
  done
  for count in 1 16 256; do
    alternate measure_scaling connections $count "--connections=$count" \
      "--in-flight=$((256 / count))"
  done
}

measure_with_etcd_tool() { # measure_with_etcd_tool SIDE ROUND LOAD CALLS ARGUMENT...
  local out=$work/benchmark.log
  timeout 300 "$benchmark" "--endpoints=${addresses[$1]}" --conns=8 --clients=256 --precise \
    "${@:5}" "--total=$(($4 / divisor))" &> "$out"
  if grep -A 5 'Error distribution' "$out" >&2; then fail "$3 had errors on $1"; fi
  jq -Rse '{calls_per_second: (capture("Requests/sec:\\s+(?<n>\\S+)").n | tonumber),
    p99_ms: (capture("99% in (?<n>\\S+) secs").n | tonumber * 1000)}' "$out" > "$work/out.json"
  [ -s "$work/out.json" ] || fail "cannot parse the output of etcd's benchmark tool"
  record "$3" "$1" "$2" < "$work/out.json"
  settle "$1"
}

section_cross_check() {
  local benchmark put=(put --key-size=16 --key-space-size=100000)
  benchmark=$("$here/newest_etcd.sh" benchmark)
  limit_rounds 3
  start_filled 10000 4096
  alternate measure_with_etcd_tool tool-get 30000 range bench/0000000000
  alternate measure_with_etcd_tool tool-put-256b 20000 "${put[@]}" --val-size=256
  alternate measure_with_etcd_tool tool-put-4k 15000 "${put[@]}" --val-size=4096
}
