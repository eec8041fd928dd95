#!/bin/bash
# Tests server reflection and basic calls with grpcurl.
#
#   grpcurl.sh PROGRAM ENDPOINT CA_FILE     CA_FILE is '' for an http:// endpoint
set -euo pipefail
program=$1
address=${2#*://}
transport=(-plaintext)
[ -z "$3" ] || transport=(-cacert "$3")

# expect TEXT ARGUMENT...
# Checks that grpcurl succeeds and that its output contains TEXT.
expect() {
  local text=$1 output
  shift
  output=$("$program" "${transport[@]}" "$@" 2>&1) && [[ $output == *"$text"* ]] || {
    echo "grpcurl $*: expected $text, got: $output" >&2
    exit 1
  }
}

expect etcdserverpb.KV "$address" list
expect "rpc Range (" "$address" describe etcdserverpb.KV
expect SERVING "$address" grpc.health.v1.Health/Check
expect revision -d '{"key": "Z3JwY3VybA==", "value": "MQ=="}' "$address" etcdserverpb.KV/Put
expect '"value": "MQ=="' -d '{"key": "Z3JwY3VybA=="}' "$address" etcdserverpb.KV/Range
expect '"leader":' "$address" etcdserverpb.Maintenance/Status
