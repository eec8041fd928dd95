#!/bin/bash
# Runs workloads on Synod and etcd with etcd's Go client, and prints Markdown tables. Requires Go.
#
#   tests/bench/workloads.sh COMMAND [--bin DIR] [FLAG...] [NAME...]
#
#   everyday      the speed of common loads, relative to etcd
#   reproducers   large responses and other demanding requests, with the peak memory of each process
#   random        seeded random workloads, relative to etcd
#   flood         one user's latency while another user floods a method
#   kubernetes    kube-apiserver loads and watches 1 GB of Secrets (requires micromamba)
#   large         the highest rate and the recovery times with 1,000,000 pods (35 GB of disk)
#   soak          the same load for an hour, through the balancer and with a backup agent
#
# A NAME is a pattern such as 'list-*'. --list prints a command's names, and --help prints the
# flags. The exit code is 1 if a check fails, and 77 if a required tool is missing.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
program=$root/build/bench/workloads
case ${1:-} in
  "" | -*) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
  kubernetes)
    "$root/tests/kubernetes/install.sh" cluster >&2
    PATH=${SYNOD_LAB_DIR:-$root/build/kubernetes}/env/bin:$PATH
    ;;
esac
mkdir -p "$root/build/bench"
go list -C "$root/tests/bench/faults" -m > /dev/null || exit 77
go build -C "$root/tests/bench/faults" -o "$program" ./workloads
exec "$program" "$1" --root "$root" "${@:2}"
