#!/bin/bash
# Benchmarks Synod against the latest etcd, HAProxy and nginx with the same workloads, client,
# machine and disk, and writes a report with plots. The systems alternate within each round, so that
# background noise affects them equally.
#
#   tests/bench/compare.sh [FLAG...] [SECTION...]
#
# Sections (default: typical details):
#   typical        128b 256b 1k 4k 16k kubernetes objects replay: about 20 minutes and 35 GB
#   details        stalls small tls proxies watchers scaling cross-check: about 18 minutes
#   background     Synod's put latency with and without flushes and compactions: 13 minutes
#
# Flags:
#   --baseline=DIR    also measure the earlier release of synod-node in DIR
#   --rounds=N        runs per workload (default: 5)
#   --seconds=N       duration of the write workloads in "typical" (default: 3)
#   --quick           test the scripts with tiny sizes; writes to build/bench/quick
#   --data=DIR        where the members store data; must be on a block device (default: build/bench)
#   --results=DIR     where each section saves its results (default: build/bench/results)
#   --output=DIR      where to write the report (default: build/bench/report)
#
# A section replaces only its own results, and the report shows all saved results. Requires
# build/release. The script installs or builds any other missing dependencies.
set -euo pipefail
shopt -s inherit_errexit

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
here=$root/tests/bench
bin=$root/build/release/bin

fail() {
  echo "compare.sh: $*" >&2
  exit 1
}

log() { echo "$(date +%T) $*" >&2; }

for file in "$root/tests/support/launch/cluster.sh" "$here"/sections/*.sh; do
  # shellcheck disable=SC1090
  source "$file"
done

typical=(128b 256b 1k 4k 16k kubernetes objects replay)
details=(stalls small tls proxies watchers scaling cross-check)
sections=() baseline=''
data=$root/build/bench saved=$root/build/bench/results output=$root/build/bench/report
rounds=5 long=3s short=1.5s shortest=0.7s warmup=0.3s minute_ms=60000
divisor=1 # All key and event counts are divided by this number.
if [[ " $* " == *" --quick "* ]]; then
  rounds=1 long=0.2s short=0.1s shortest=0.1s warmup=0s minute_ms=300 divisor=100
  saved=$root/build/bench/quick output=$root/build/bench/quick
fi
for argument in "$@"; do
  value=${argument#*=}
  case $argument in
    --baseline=*) baseline=$value ;;
    --rounds=*) rounds=$value ;;
    --seconds=*) long=${value}s ;;
    --quick) ;;
    --data=*) data=$value ;;
    --results=*) saved=$value ;;
    --output=*) output=$value ;;
    --help) sed -n '2,/^set/s/^# \?//p' "$0" && exit ;;
    typical) sections+=("${typical[@]}") ;;
    details) sections+=("${details[@]}") ;;
    *)
      declare -F "section_${argument//-/_}" > /dev/null ||
        fail "unknown argument '$argument'; see --help"
      sections+=("$argument")
      ;;
  esac
done
[ ${#sections[@]} -gt 0 ] || sections=("${typical[@]}" "${details[@]}")

for program in "$bin"/{synod-node,synod-balancer,synodctl,synod-bench,bench-plot,watch-bench} \
  ${baseline:+"$baseline/synod-node"}; do
  [ -x "$program" ] || fail "$program is missing; run deploy/build.sh release"
done
"$root/deploy/packages.sh" bench
unpacked=$root/build/third_party/usr
PATH=$PATH:$unpacked/bin:$unpacked/sbin:/usr/sbin
export LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$unpacked/lib/$HOSTTYPE-linux-gnu
etcd=$("$here/newest_etcd.sh")
mkdir -p "$data" "$saved" "$output"

cpu_utilization() { # Prints the machine's CPU utilization over half a second, in percent.
  { grep '^cpu ' /proc/stat && sleep 0.5 && grep '^cpu ' /proc/stat; } |
    awk '{ all = 0; for (i = 2; i <= 9; i++) all += $i; idle = $5 + $6 }
      NR == 1 { all1 = all; idle1 = idle }
      END { printf "%.0f", 100 - 100 * (idle - idle1) / (all - all1) }'
}

clean_up_section() { # EXIT trap. Keeps the logs.
  local side
  for side in "${!members[@]}"; do remove_cluster "$side"; done
  stop "${!running[@]}"
  mkdir -p "$saved/logs/$section"
  find "$work" -maxdepth 1 -name '*.log' -exec mv -t "$saved/logs/$section" {} +
  rm -rf "$work"
}

run_section() ( # Runs $section in a subshell, with its own clusters and settings.
  set -e
  work=$(mktemp -d "$(realpath "$data")/data.XXXXXX")
  trap clean_up_section EXIT
  results=$saved/$section.partial
  busy=$(cpu_utilization)
  : > "$results"
  "section_${section//-/_}"
  jq -n --arg section "$section" --arg date "$(date -u +%F)" --argjson cores "$(nproc)" \
    --arg release "$("$bin/synod-node" --version | awk 'NR == 1 { print $2 }')" \
    --arg etcd "$("$etcd" --version | awk 'NR == 1 { print $3 }')" \
    --argjson busy "$busy" --argjson rounds "$rounds" '$ARGS.named' | record run machine 0
  mv "$results" "$saved/$section.jsonl"
)

failed_sections=()
for section in "${sections[@]}"; do
  log "section $section"
  # Continue after a failure. "run_section || ..." would disable errexit within the section.
  set +e
  run_section
  status=$?
  set -e
  [ $status = 0 ] || { log "section $section failed" && failed_sections+=("$section"); }
done
[ ${#failed_sections[@]} = 0 ] ||
  fail "the report was not written; see $saved/logs and rerun: ${failed_sections[*]}"
"$here/page.sh" "$saved" "$output"
log "wrote $output/benchmarks.md"
