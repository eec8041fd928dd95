#!/bin/bash
# Measures whether clients notice the balancer, and prints Markdown tables. Runs in a network
# namespace of its own, and requires Go, iptables and build/release.
#
#   tests/bench/transparency.sh [--delay 20ms] [--rounds 21] [SCENARIO...]
#
#   distance   large transfers over a distant link, with and without the balancer
#   drops      calls and leases while the packets of established connections are dropped
#   stalls     memory and another client's latency with 10,000 unread streams
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
program=$root/build/bench/transparency
PATH=$PATH:/usr/sbin
go build -C "$root/tests/bench/faults" -o "$program" ./transparency
exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh \
  "$program" --bin "$root/build/release/bin" "$@"
