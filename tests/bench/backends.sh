#!/bin/bash
# Compares balancing policies and HAProxy's leastconn in front of unequal and failing grpc-go
# backends, and prints a Markdown table. Requires Go and build/release.
#
#   tests/bench/backends.sh [--duration 30s] [--policies performance,haproxy] [--parallel 4]
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
"$root/deploy/packages.sh" bench >&2
PATH=$PATH:$root/build/third_party/usr/sbin:/usr/sbin
LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$root/build/third_party/usr/lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH
exec go run -C "$root/tests/bench/faults" ./backends --bin "$root/build/release/bin" "$@"
