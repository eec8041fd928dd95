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
deploy/build.sh release programs # Generates the protobuf headers and the precompiled header.

# The release preset compiles most targets as one generated file that includes all of their sources.
# Checking those files is much faster than checking each source, but they trigger
# bugprone-suspicious-include.
directories=$(IFS='|' && echo "$*")
sed -n 's/^ *"file": "\(.*\)",\?$/\1/p' build/release/compile_commands.json |
  grep -E "^$PWD/(build/release/)?($directories)" |
  xargs -P "$(nproc)" -n 1 clang-tidy-22 -p build/release --quiet --config-file=.clang-tidy \
    --checks=-bugprone-suspicious-include --extra-arg=-Wno-error \
    --extra-arg=-Qunused-arguments 2>&1 |
  sed '/^[0-9]* warnings\? generated\.$/d'
