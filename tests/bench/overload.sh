#!/bin/bash
# Overloads grpc-go backends behind synod-balancer and behind HAProxy, and prints a Markdown table.
# Runs in a network namespace of its own, and requires Go. See "Overloaded services" in
# docs/introduction/benchmarks.md.
#
#   tests/bench/overload.sh [FLAG...]
#
#   --programs DIR      the directory of synod-balancer (default: build/release/bin)
#   --scenario A,B      names or patterns such as 'keep-up-*' (default: all)
#   --list              print the scenarios
#   --subjects A,B      synod, haproxy or both (default)
#   --seconds N         how long each load continues after its first ten deadlines (default: 20)
#   --max-rate N        run scenarios concurrently, up to N calls per second in total
#                       (default: 6000); 0 runs one at a time
#   --summary           also print one row per scenario, with the subjects side by side
#   --timeline          also print the goodput of each second
#   --logs DIR          keep the logs of the proxies in this directory
#   --check             exit with code 1 if Synod misses a target
#   --haproxy-extra N   the number by which maxconn exceeds a backend's slots (default: 1)
#   --haproxy-queue X   the queue timeout under overload, as a share of the time that a call can
#                       wait and still meet its deadline (default: 0.25)
#
# The column "Lag" is the p99 of the delay with which calls started. If it is more than a few
# milliseconds, the machine was too busy. Lower --max-rate, or run the script under `chrt -r 1`.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
program=$root/build/bench/overload
case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
esac
"$root/deploy/packages.sh" bench >&2
PATH=$PATH:$root/build/third_party/usr/sbin:/usr/sbin
LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$root/build/third_party/usr/lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH
go build -C "$root/tests/bench/faults" -o "$program" ./overload
exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh \
  "$program" --programs "$root/build/release/bin" "$@"
