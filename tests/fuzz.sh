#!/bin/bash
# Fuzzes the parsers of untrusted input. Runs the targets in tests/fuzz/targets sequentially under
# libFuzzer with AddressSanitizer and UBSan.
#
#   tests/fuzz.sh                              all targets, 60 seconds each
#   tests/fuzz.sh --seconds 600 etcd_requests  selected targets, 600 seconds each
#
# Each target's corpus is kept in build/fuzz/corpus and reused by the next run. If an input triggers
# a failure, the script prints the input's path and a command to reproduce the failure. The exit
# status is then nonzero.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

seconds=60
targets=()
while [ $# -gt 0 ]; do
  case "$1" in
    --seconds)
      seconds=${2:?--seconds requires a number}
      shift
      ;;
    -*)
      sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$0" >&2
      exit 2
      ;;
    *) targets+=("$1") ;;
  esac
  shift
done
if [ ${#targets[@]} = 0 ]; then
  for file in tests/fuzz/targets/*.cc; do targets+=("$(basename "$file" .cc)"); done
fi

deploy/packages.sh analysis
deploy/build.sh fuzz synod-fuzz

failed_targets=0
for target in "${targets[@]}"; do
  corpus=build/fuzz/corpus/$target
  artifact_dir=build/fuzz/found
  log=build/fuzz/$target.log
  mkdir -p "$corpus" "$artifact_dir"
  for input in tests/fuzz/regressions/"$target"-*; do
    if [ -e "$input" ]; then cp "$input" "$corpus"; fi
  done
  # Disable libFuzzer's "entropic" strategy for choosing inputs. On the large targets, it spends
  # more time choosing inputs than executing them.
  if build/fuzz/bin/synod-fuzz --target="$target" --seeds="$corpus" -max_total_time="$seconds" \
    -timeout=10 -entropic=0 -print_final_stats=1 -artifact_prefix="$artifact_dir/$target-" \
    "$corpus" > "$log" 2>&1; then
    awk -v target="$target" -v seconds="$seconds" '
      /number_of_executed_units/ { runs = $2 }
      / cov: / { for (i = 1; i < NF; ++i) if ($i == "cov:") edges = $(i + 1) }
      END { printf "%-16s %5d s, %9d inputs, %5d edges reached, no failures\n", target, seconds, runs, edges }
    ' "$log"
  else
    failed_targets=$((failed_targets + 1))
    input=$(sed -n 's/.*Test unit written to //p' "$log" | tail -n 1)
    echo "$target: failed on ${input:-an unknown input; see $log}"
    grep -m 1 -E 'check failed: |runtime error: |ERROR: ' "$log" || tail -n 3 "$log"
    echo "  reproduce with: build/fuzz/bin/synod-fuzz --target=$target $input"
  fi
done
[ "$failed_targets" = 0 ]
