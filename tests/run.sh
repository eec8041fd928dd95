#!/bin/bash
# Installs missing packages, builds the selected tests, runs them and prints CTest's summary.
#
#   tests/run.sh --quick     unit tests and scripted Paxos scenarios
#   tests/run.sh             also a short simulation, and each feature on real processes
#   tests/run.sh --full      also the long fault tests, the guides, third-party clients and tools,
#                            the linters, and all injected bugs; requires root
#
# Other arguments are passed to ctest. -R and -L select from all tests unless --quick is given:
#
#   tests/run.sh -R paxos    tests whose names contain "paxos"
#   tests/run.sh -R TxnTest  the cases of one suite, whose names are like kv_test.TxnTest.CASE
#   tests/run.sh -L e2e -V   tests labeled e2e, with verbose output
#
# SYNOD_PRESET selects another CMake preset, for example asan. The default is release. If CI is set,
# a skipped test fails the run. tests/release.sh runs the slowest checks.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

preset=${SYNOD_PRESET:-release}
tier=
implied_tier=default
arguments=()
for argument in "$@"; do
  case $argument in
    --quick | --full) tier=${argument#--} && continue ;;
    -R* | -L | --tests-regex* | --label-regex* | --rerun-failed) implied_tier=any ;;
    -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' tests/run.sh ;;
  esac
  arguments+=("$argument")
done
case ${tier:-$implied_tier} in
  quick) arguments+=(--preset quick) groups=(build) ;;
  default) arguments+=(--preset release) groups=(test) ;;
  full) arguments+=(--preset full) groups=(test full lint) ;;
  any) groups=(build) ;;
esac

# phase NAME COMMAND...
# Runs the command and appends its duration to $phases.
phases=
phase() {
  local start=$SECONDS
  "${@:2}"
  phases+=$(printf '%7d s  %s' $((SECONDS - start)) "$1")$'\n'
}

# Prints the names of the selected tests. The arguments narrow the selection.
list_tests() {
  ctest --test-dir "build/$preset" --show-only "${arguments[@]}" "$@" 2> /dev/null |
    sed -n 's/^ *Test *#[0-9]*: //p'
}

# Copies CTest's output, and inserts the durations and the failed assertions before its summary.
# Fails if CI is set and a test was skipped.
report() {
  local line start=$SECONDS durations='' skipped='' output=''
  local result='^ *[0-9]+/[0-9]+ Test +#[0-9]+: ([^ ]+) .* ([0-9]+)\.[0-9]+ sec$'
  while IFS= read -r line; do
    if [[ $line =~ $result ]]; then
      durations+=$(printf '%7d s  %s' "${BASH_REMATCH[2]}" "${BASH_REMATCH[1]}")$'\n'
      [[ $line != *'***Skipped'* ]] || skipped+=" ${BASH_REMATCH[1]}"
    elif [[ $line = [0-9]*'% tests passed'* ]]; then
      printf 'Slowest tests:\n%s\n' "$(sort -rn <<< "$durations" | sed -n 1,15p)"
      printf 'Phases:\n%s%7d s  tests\n%7d s  total\n\n' "$phases" $((SECONDS - start)) "$SECONDS"
      grep -m 5 -B 1 -A 8 ':[0-9]*: Failure$' <<< "$output" | cut -c 1-300 || true
    else
      output+=$line$'\n'
    fi
    printf '%s\n' "$line"
  done
  if [ -n "$skipped" ] && [ -n "${CI:-}" ]; then
    echo "run.sh: tests must not be skipped in CI; run these with -V to see why:$skipped" >&2
    return 1
  fi
}

phase packages deploy/packages.sh "${groups[@]}"
source deploy/environment.sh
phase configuration deploy/build.sh "$preset" build.ninja

# The name of a test begins with its build target (cmake/SynodTesting.cmake).
mapfile -t targets < <(list_tests | sed 's/\.[A-Z].*//' | sort -u)
if [ ${#targets[@]} = 0 ]; then
  echo "run.sh: no test matches '$*'; list them with: ctest --test-dir build/$preset -N" >&2
  exit 1
fi
if [ "$tier:$implied_tier" = :any ]; then # The labels of the selected tests determine the packages.
  [ -z "$(list_tests -L '^(integration|e2e|clients|tools|lint|release)$')" ] || groups+=(test)
  [ -z "$(list_tests -L '^(tools|package)$')" ] || groups+=(full)
  [ -z "$(list_tests -L '^lint$')" ] || groups+=(lint)
  [ -z "$(list_tests -L '^package$')" ] || groups+=(package)
  phase "test packages" deploy/packages.sh "${groups[@]}"
fi

# A full run builds all targets, to check that programs without tests still compile.
[ "$tier:$implied_tier" != full:default ] || targets=(all)
phase build deploy/build.sh "$preset" "${targets[@]}"

# See LOAD in cmake/SynodTesting.cmake.
slots=$((3 * $(deploy/max-jobs.sh 1500)))
PATH=$PATH:$PWD/build/third_party/usr/bin \
  ctest --test-dir "build/$preset" --output-on-failure -j "$slots" "${arguments[@]}" | report
