# The section of compare.sh that compares Synod's put latency with and without flushes and
# compactions, at rates below saturation. A failed call fails the section.

schedstat_files() { # schedstat_files THREAD_NAME: prints one path per matching thread of a member.
  local process
  for process in ${members[synod]}; do
    grep -l "^$1" "/proc/$process"/task/*/comm || fail "process $process has no thread '$1'"
  done | sed 's/comm$/schedstat/'
}

read_cpu_time() { # read_cpu_time NAME FILE...: sets total_ns[NAME] to the sum of schedstat files.
  local file ns sum=0
  for file in "${@:2}"; do
    read -r ns _ < "$file"
    sum=$((sum + ns))
  done
  total_ns[$1]=$sum
}

# Adds the CPU time of RocksDB's flush and compaction threads, and the machine's steal time, to each
# interval that synod-bench prints. The loop uses only builtins, because starting a process would
# affect the latency.
add_background_cpu_time() {
  local line name ns steal_ticks flush_files compaction_files
  local tick_ns=$((10 ** 9 / $(getconf CLK_TCK)))
  local -A total_ns previous_ns
  flush_files=$(schedstat_files rocksdb:high)
  compaction_files=$(schedstat_files rocksdb:low)
  # shellcheck disable=SC2086 # Word splitting is intended.
  while read -r line; do
    [[ $line == *elapsed_seconds* ]] || continue
    read_cpu_time flush $flush_files
    read_cpu_time compaction $compaction_files
    read -r _ _ _ _ _ _ _ _ steal_ticks _ < /proc/stat
    total_ns[steal]=$((steal_ticks * tick_ns))
    for name in "${!total_ns[@]}"; do
      ns=${total_ns[$name]}
      line="${line%\}}, \"${name}_cpu_ms\": $((ns - ${previous_ns[$name]:-$ns}))e-6}"
      previous_ns[$name]=$ns
    done
    echo "$line"
  done | tail -n +2 # The first interval has no previous sample.
}

section_background() {
  local rate
  sides=(synod)
  require_space 10
  start_filled 500000 256
  for rate in 1000 4000; do
    bench synod --operation=put "--rate=$rate" --warmup=0s \
      "--duration=$((6 * minute_ms))ms" "--compact-interval=${minute_ms}ms" \
      "--report-interval=$((minute_ms / 60))ms" |
      add_background_cpu_time | record "background-$rate" synod 0
  done
}
