#!/bin/bash
# Installs missing packages, builds the selected tests, runs them and prints CTest's summary.
#
#   tests/run.sh --quick     unit tests and scripted Paxos scenarios
#   tests/run.sh             also end-to-end and simulation tests
#   tests/run.sh --full      also tests of third-party clients and packages, and all injected bugs
#
# Other arguments are passed to ctest. -R and -L select from all tests unless --quick is given:
#
#   tests/run.sh -R paxos    tests whose names contain "paxos"
#   tests/run.sh -L e2e -V   tests labeled e2e, with verbose output
#
# SYNOD_PRESET selects another CMake preset, for example asan. The default is release.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

preset=${SYNOD_PRESET:-release}
tier=
implied_tier=default
arguments=()
for argument in "$@"; do
  case $argument in
    --quick | --full) tier=${argument#--} && continue ;;
    -R* | -L | --tests-regex* | --label-regex* | --rerun-failed) implied_tier=full ;;
    -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' tests/run.sh ;;
  esac
  arguments+=("$argument")
done
case ${tier:-$implied_tier} in
  quick) arguments+=(-L '^unit$') ;;
  default) arguments+=(-LE '^(bugs|clients|package)$') ;;
esac

deploy/packages.sh test # Also unpacks etcd and other third-party programs into build/third_party.
deploy/build.sh "$preset" build.ninja

# Every test has a build target of the same name (cmake/SynodTesting.cmake).
listing=$(ctest --test-dir "build/$preset" --show-only "${arguments[@]}" 2> /dev/null)
mapfile -t tests < <(sed -n 's/^ *Test *#[0-9]*: //p' <<< "$listing")
if [ ${#tests[@]} = 0 ]; then
  echo "run.sh: no test matches '$*'; list them with: ctest --test-dir build/$preset -N" >&2
  exit 1
fi
# A full run builds all targets, to check that programs without tests still compile.
[ "$tier:$implied_tier" != full:default ] || tests=(all)
deploy/build.sh "$preset" "${tests[@]}"

PATH=$PATH:$PWD/build/third_party/usr/bin \
  exec ctest --test-dir "build/$preset" --output-on-failure -j "$(nproc)" "${arguments[@]}"
