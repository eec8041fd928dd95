#!/bin/bash
# Configures and builds a CMake preset. Prints progress in 5% steps and writes all other output to
# build/PRESET.log.
#
#   deploy/build.sh PRESET [target ...]      for example: deploy/build.sh release synod-node
#
# The number of jobs is limited by the number of cores and by free memory. Each job is assumed to
# need 1.5 GB, enough to compile the largest files that include gRPC headers. SYNOD_JOBS overrides
# both limits. Set SYNOD_WERROR=ON, as .ci/run does, to treat compiler warnings as errors. This
# setting is saved in the build directory.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source deploy/environment.sh

preset=${1:?usage: deploy/build.sh PRESET [target ...]}
shift
log=build/$preset.log
mkdir -p build

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

max_jobs() {
  local core_limit memory_limit
  core_limit=$(nproc)
  memory_limit=$(awk '/^MemAvailable:/ { print int($2 / 1572864) }' /proc/meminfo)
  local jobs=$((core_limit < memory_limit ? core_limit : memory_limit))
  echo $((jobs > 0 ? jobs : 1))
}

# Does not use awk, because mawk, the default on Debian, buffers its input.
show_progress() {
  local line step total percent shown=0
  while IFS= read -r line; do
    [[ $line =~ ^\[([0-9]+)/([0-9]+)\] ]] || continue
    step=${BASH_REMATCH[1]} total=${BASH_REMATCH[2]}
    ((total > 2)) || continue                         # Checks whether CMake must run again.
    [[ $line != *'Checking the commit' ]] || continue # Runs in every build.
    percent=$((5 * (20 * step / total)))
    if ((percent > shown)); then
      printf 'building: %3d %% (%d of %d)\n' "$percent" "$step" "$total"
      shown=$percent
    fi
  done
}

# After the first run, ninja reconfigures automatically when a CMake file changes.
: > "$log"
options=(${SYNOD_WERROR:+"-DSYNOD_WERROR:BOOL=$SYNOD_WERROR"})
if [ ! -e "build/$preset/build.ninja" ] ||
  ! grep -qF "SYNOD_WERROR:BOOL=${SYNOD_WERROR:-}" "build/$preset/CMakeCache.txt"; then
  echo "configuring build/$preset"
  if ! cmake --preset "$preset" "${options[@]}" >> "$log" 2>&1; then
    grep -m 3 -A 3 -E 'CMake Error|No such preset' "$log" >&2 || true
    fail "CMake configuration failed; see $log"
  fi
fi

jobs=${SYNOD_JOBS:-$(max_jobs)}
if ! ninja -C "build/$preset" -j "$jobs" "$@" 2>&1 | tee -a "$log" | show_progress; then
  grep -m 10 -E 'error:|FAILED:|undefined reference|Killed|fatal' "$log" >&2 || true
  fail "build failed; see $log (out of memory? try SYNOD_JOBS=1)"
fi
