#!/bin/bash
# Runs tests on an instrumented build and reports the line coverage of the production code. The
# arguments select the tests, as for tests/run.sh. The default is --quick.
#
#   tests/coverage.sh             unit tests and scenarios
#   tests/coverage.sh -R paxos    tests whose names contain "paxos"
#
# The annotated sources are written to build/coverage/report/index.html.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' tests/coverage.sh ;;
  "") set -- --quick ;;
esac

deploy/packages.sh analysis
report=build/coverage/report
mkdir -p "$report"
find build/coverage -name '*.gcda' -delete
SYNOD_PRESET=coverage tests/run.sh "$@"

gcovr -j "$(nproc)" --filter '(balancer|common|services)/' --exclude-throw-branches \
  --html-details "$report/index.html" --print-summary build/coverage
echo "report: $report/index.html"
