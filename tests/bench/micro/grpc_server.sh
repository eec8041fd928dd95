#!/bin/bash
# Compares the CPU time per call of Synod's gRPC server and the gRPC library's servers (see
# grpc_server.cc). The servers alternate within each round. Prints a Markdown table with the median,
# minimum and maximum in microseconds, and fails if any call fails.
#
#   deploy/build.sh release grpc-server-bench synod-bench
#   tests/bench/micro/grpc_server.sh [ROUNDS]
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
bin=$root/build/release/bin
rounds=${1:-7}

# measure SERVER CONNECTIONS CALLS_PER_CONNECTION
# Runs one load against a new server, and prints the result as JSON.
measure() (
  exec 3< <(exec "$bin/grpc-server-bench" "$1")
  pid=$!
  trap 'kill $pid' EXIT
  read -r -t 30 port <&3
  "$bin/synod-bench" --endpoints="127.0.0.1:$port" --processes=$pid --operation=get --fill=false \
    --value-bytes=128 --connections="$2" --in-flight="$3" --warmup=500ms --duration=2s \
    --write-out=json |
    jq --arg side "$1" --argjson load $(($2 * $3)) '{$side, $load, us: .cpu_us_per_call[]}'
)

for ((round = 0; round < rounds; round++)); do
  for server in synod completion-queue callback; do
    measure $server 8 32
    measure $server 1 1
  done
done | jq -sr -L "$root/tests/bench/report" 'include "page";
  (["calls in flight", "Synod", "library, completion queue", "library, callbacks"] | header),
  ((256, 1) as $load
    | ["\($load)", cell($load; "synod", "completion-queue", "callback"; "us")] | row)'
