#!/bin/bash
# Runs clang-tidy on the production code, with the checks in .clang-tidy.
#
#   tests/lint/tidy.sh                  check everything
#   tests/lint/tidy.sh services/paxos   check the build targets defined in these directories
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' tests/lint/tidy.sh ;;
  "") set -- balancer common services ;;
esac

deploy/packages.sh analysis
deploy/build.sh release synod_stubs # Generates the protobuf headers.

# The release preset compiles each target as one generated file that includes all of its sources.
# Checking the generated files is much faster than checking each source. The generated files trigger
# bugprone-suspicious-include, so that check is disabled.
find "${@/#/$PWD/build/release/}" -path '*/Unity/*.cxx' -print0 |
  xargs -0 -P "$(nproc)" -n 1 clang-tidy-16 -p build/release --quiet --config-file=.clang-tidy \
    --checks=-bugprone-suspicious-include --extra-arg=-Wno-error \
    --extra-arg=-Qunused-arguments 2>&1 |
  sed '/^[0-9]* warnings\? generated\.$/d'
