#!/bin/bash
# Smoke test of etcdctl against a cluster. See etcdctl_clients_test for a command-by-command
# comparison with etcd.
#
#   etcdctl.sh PROGRAM ENDPOINT CA_FILE     CA_FILE is '' for an http:// endpoint
set -euo pipefail
program=$1
export ETCDCTL_ENDPOINTS=$2
[ -z "$3" ] || export ETCDCTL_CACERT=$3

# expect PATTERN ARGUMENT...
# Checks that the entire output of etcdctl matches PATTERN.
expect() {
  local pattern=$1 output
  shift
  output=$("$program" "$@" 2>&1) || true
  # shellcheck disable=SC2053
  [[ $output == $pattern ]] || {
    echo "etcdctl $*: expected $pattern, got: $output" >&2
    exit 1
  }
}

key=etcdctl/$RANDOM
expect OK put "$key/a" 1
expect OK put "$key/b" 2
expect "$key/a"$'\n1\n'"$key/b"$'\n2' get --prefix "$key"
expect "$key/a" get --prefix "$key" --limit=1 --keys-only
expect $'SUCCESS\n\nOK' txn <<< "value(\"$key/a\") = \"1\""$'\n\n'"put $key/a 3"$'\n\n'
expect 3 get "$key/a" --print-value-only
expect 2 del --prefix "$key"
revision=$("$program" get "$key" -w json | sed 's/.*"revision":\([0-9]*\).*/\1/')
expect "compacted revision $revision" compaction "$revision"
expect "*required revision has been compacted*" get "$key/a" --rev=1
expect $'*, started, n?, http*\n*, started, n?, http*\n*, started, n?, http*' member list
expect "$key/l/"* lock "$key/l" -- sh -c 'echo "$ETCD_LOCK_KEY"'
expect "*exit status 3" lock "$key/l" -- sh -c 'exit 3'
expect "*is healthy: successfully committed proposal*" endpoint health
expect "*, 3.*" endpoint status
expect "" alarm list
if [[ $("$program" get --help 2>&1) == *--stream* ]]; then  # Added in etcdctl 3.7.
  expect OK put "$key/s" 4
  expect 4 get "$key/s" --prefix --stream --print-value-only
fi

# The `elect` command remains the leader until it receives SIGINT.
coproc leader { exec "$program" elect "$key/e" me; }
leader_pid=$leader_PID # Bash unsets its own variable as soon as the process has exited.
read -r -u "${leader[0]}" elected
read -r -u "${leader[0]}" value
[[ $elected == "$key/e/"* && $value == me ]]
kill -INT "$leader_pid"
wait "$leader_pid"
