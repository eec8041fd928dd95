#!/bin/bash
# Configures and builds a CMake preset. Prints the progress, and writes all other output to
# build/PRESET.log.
#
#   deploy/build.sh PRESET [target ...]      for example: deploy/build.sh release synod-node
#
# The number of jobs depends on the available cores and memory, or is set by SYNOD_JOBS. CXX selects
# the compiler of a new build directory. Set SYNOD_WERROR=ON, as .ci/run does, to treat compiler
# warnings as errors. This setting is saved in the build directory.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source deploy/environment.sh

preset=${1:?usage: deploy/build.sh PRESET [target ...]}
[[ $preset != -* ]] || exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' deploy/build.sh
shift
log=build/$preset.log
mkdir -p build

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

# Sets costs[DESCRIPTION] for each pending compilation, and total_cost. Units differ fiftyfold in
# size, so the number of steps says little about the time. The size of their sources does.
declare -A costs=()
total_cost=0
estimate_costs() {
  local step unit source cost
  local -r default_bytes=20000 # For a unit's headers, and for a source that is not generated yet.
  # With the manifest under its own name, a dry run would stop after checking the configuration.
  ln -sf build.ninja "build/$preset/dry-run.ninja"
  while read -r _ step; do
    cost=$default_bytes unit=build/$preset/${step##* }
    while read -r source; do
      cost=$((cost + $(stat -c %s "$source" 2> /dev/null || echo "$default_bytes")))
    done < <(sed -n 's/^#include "\(.*\)"/\1/p' "${unit%.o}" 2> /dev/null)
    costs[$step]=$cost
    total_cost=$((total_cost + cost))
  done < <(ninja -C "build/$preset" -f dry-run.ninja -n "$@" 2>&1 |
    grep -F '] Building CXX' | grep -vF commit.cc)
}

minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# Reads ninja's output, which has a line for each finished step, and prints a line at intervals.
show_progress() {
  local step status remaining finished_cost=0 end=0 shown=0
  SECONDS=0
  while true; do
    status=0
    read -r -t 1 _ step || status=$?
    ((status == 0 || status > 128)) || break # A status above 128 is a timeout.
    if [ -n "${costs[${step:-none}]:-}" ]; then
      finished_cost=$((finished_cost + ${costs[$step]}))
      # At first, the running steps hold most of the work that has been done.
      ((finished_cost * 10 < total_cost)) || end=$((SECONDS * total_cost / finished_cost))
    fi
    ((total_cost > 0 && SECONDS >= shown + 15)) || continue
    shown=$SECONDS remaining=
    ((end == 0)) ||
      remaining=", about $(minutes $((end > shown + 10 ? end - shown : 10))) remaining"
    printf 'building: %3d %%, %s elapsed%s\n' $((100 * finished_cost / total_cost)) \
      "$(minutes "$shown")" "$remaining"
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

# The largest units need this much memory.
job_mib=2500
! grep -qs 'CMAKE_CXX_COMPILER_ID "Clang"' "build/$preset"/CMakeFiles/*/CMakeCXXCompiler.cmake ||
  job_mib=1500
jobs=$(deploy/max-jobs.sh "$job_mib")
unset NINJA_STATUS
estimate_costs "$@"
((total_cost == 0)) || echo "building build/$preset (units: ${#costs[@]}, parallel jobs: $jobs)"
if ! ninja -C "build/$preset" -j "$jobs" "$@" 2>&1 | tee -a "$log" | show_progress; then
  grep -m 10 -E 'error:|FAILED:|undefined reference|Killed|fatal' "$log" >&2 || true
  fail "build failed; see $log (out of memory? try SYNOD_JOBS=1)"
fi
