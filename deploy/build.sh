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
# Ninja prints its status before the description of each step. Show it for the compilations.
export NINJA_STATUS='building: step %f of %t, %e s elapsed|'
if ! ninja -C "build/$preset" -j "$jobs" "$@" 2>&1 | tee -a "$log" |
  sed -nu 's/|Building CXX.*//p'; then
  # Ninja misses an upgraded system header, because packages keep the dates of their files.
  if grep -q 'has been modified since the precompiled header' "$log"; then
    find "build/$preset" -name '*.pch' -delete
    fail "a system header has changed, so the precompiled headers were deleted; run this again"
  fi
  grep -m 10 -E 'error:|FAILED:|undefined reference|Killed|fatal' "$log" >&2 || true
  fail "build failed; see $log (out of memory? try SYNOD_JOBS=1)"
fi
