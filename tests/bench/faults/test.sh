#!/bin/bash
# Runs the unit tests of ../faults.sh, ../overload.sh and ../workloads.sh. Exits with code 77, which
# CTest reports as skipped, if a usable version of Go is not installed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
go list -m > /dev/null || exit 77
# Go would reuse a cached result after a change to the method table, which is outside the module.
exec go test -count=1 . ./overload ./workloads
