# The sections of compare.sh that measure typical loads. Filling a store takes longer than measuring
# it, so all workloads with the same value size share one set of clusters.

measure_gets() { # measure_gets SIDE ROUND
  measure "$1" "$2" "get-$section" --operation=get
  memory_of "$1" | record "memory-$section" "$1" "$2"
}

# measure_size KEYS VALUE_BYTES: measures gets, memory and puts, and leaves Synod and etcd running.
measure_size() {
  local side
  sides=(synod etcd ${baseline:+baseline})
  start_filled "$1" "$2"
  # Overwrite random keys first, because a store that was only written in key order is easy to read.
  for side in "${sides[@]}"; do measure "$side" 0 "overwrite-$section" --operation=put; done
  warm_page_cache
  alternate measure_gets
  alternate measure "put-$section" --operation=put "--duration=$long"
  remove_cluster baseline
  sides=(synod etcd)
}

# Measures synced 256 KiB writes of random data in two ways: as appends through the page cache, and
# with direct I/O into allocated space. Also measures large direct writes with only one sync.
measure_disk_bandwidth() {
  local round elapsed method flags bytes=$((256 / divisor << 20))
  head -c $bytes /dev/urandom > "$work/random"
  for ((round = 1; round <= rounds; round++)); do
    sync -f "$work"
    while read -r method flags; do
      # shellcheck disable=SC2086 # Word splitting is intended.
      timed dd "if=$work/random" "of=$work/copy" status=none $flags
      jq -n "{mb_per_second: ($bytes / 1e6 / $elapsed)}" | record disk "$method" "$round"
    done << END
append bs=256K oflag=dsync
direct bs=256K oflag=direct,dsync conv=notrunc
bulk bs=4M oflag=direct conv=notrunc,fdatasync
END
    rm "$work/copy"
  done
  rm "$work/random"
}

section_128b() {
  measure_size 10000 128
  alternate measure_at_leader txn --operation=txn --txn-puts=100 --value-bytes=256 \
    --connections=4 --in-flight=4 "--duration=$long"
}

section_256b() { measure_size 1000000 256; }

section_1k() { measure_size 100000 1024; }

section_4k() {
  require_space 15
  measure_size 100000 4096
  warm_page_cache
  alternate measure page --operation=range --range-keys=500 --connections=3 --in-flight=2
  alternate measure mixed --operation=mixed --read-percent=80
}

section_16k() {
  require_space 35
  measure_disk_bandwidth
  measure_size 100000 16384
}

section_kubernetes() {
  local side
  sides=(synod etcd ${baseline:+baseline})
  dataset=("--keys=$((10000 / divisor))")
  for side in "${sides[@]}"; do
    start_cluster "$side" 3
    measure "$side" 0 kubernetes-fill --operation=kubernetes --fill=true
  done
  alternate measure kubernetes --operation=kubernetes "--duration=$long"
}

# Measures values that compress as Kubernetes objects do.
section_objects() {
  local size side keys=$((20000 / divisor))
  sides=(synod etcd ${baseline:+baseline})
  for size in 1024 16384; do
    start_filled $keys $size 3 --objects
    warm_page_cache
    alternate measure "objects-get-$size" --operation=get
    alternate measure "objects-page-$size" --operation=range --range-keys=500 --connections=3 \
      --in-flight=2
    alternate measure "objects-put-$size" --operation=put "--duration=$long"
  done
  dataset=("--keys=$((10000 / divisor))" --value-bytes=16KiB --objects)
  for side in "${sides[@]}"; do
    start_cluster "$side" 3
    measure "$side" 0 objects-fill --operation=kubernetes --fill=true
  done
  alternate measure objects-kubernetes --operation=kubernetes "--duration=$long"
}

measure_replay() { # measure_replay SIDE ROUND EVENTS
  "$bin/watch-bench" replay "$(leader_of "$1")" "$3" | cut -f 2 | jq '{seconds: .}' |
    record replay "$1" "$2"
  settle "$1"
}

section_replay() {
  local keys=10000 versions=$((100 / divisor)) side leader i
  for side in "${sides[@]}"; do
    start_cluster "$side" 3
    leader=$(leader_of "$side")
    for ((i = 0; i < versions; i++)); do write_keys "$leader" 0 $keys; done
    settle "$side"
  done
  warm_page_cache
  alternate measure_replay $((keys * versions))
}
