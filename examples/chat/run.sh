#!/bin/bash
# Runs the chat on the loopback interface until it is interrupted: one node, three balancers and
# three replicas. It uses the ports from 9400 to 9443, and starts with no data. Logs and PID files
# are in build/chat.
set -euo pipefail
example=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${example%/*/*}
bin=$root/build/release/bin
state=$root/build/chat
store=127.0.0.1:9400
unset "${!SYNODCTL_@}" "${!ETCDCTL_@}" # They would direct synodctl to another cluster.

fail() {
  echo "run.sh: $*" >&2
  exit 1
}

# start NAME COMMAND...
start() {
  "${@:2}" &> "$state/$1.log" &
  echo $! > "$state/$1.pid"
}

# await DESCRIPTION COMMAND...
await() {
  local deadline=$((SECONDS + 60))
  until "${@:2}" &> /dev/null; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for $1; see $state/*.log"
    sleep 0.1
  done
}

has_replicas() {
  "$bin/synodctl" "--admin=$1" lb status --pool=rooms | grep "3 of 3 backends ready"
}

stop_all() {
  jobs -p | xargs --no-run-if-empty kill 2> /dev/null || true
  wait
}

for port in 9400 9401 94{1,2,3,4}{1,2,3}; do
  ! (exec 3<> "/dev/tcp/127.0.0.1/$port") 2> /dev/null || fail "port $port is in use"
done
"$root/deploy/packages.sh" build python
"$root/deploy/build.sh" release synod-node synod-balancer synodctl
# shellcheck source=../../deploy/environment.sh
source "$root/deploy/environment.sh"
rm -rf "$state" && mkdir -p "$state"
trap stop_all EXIT

start node "$bin/synod-node" "--data-dir=$state/data" \
  --{listen,advertise}"-client-urls=http://$store" \
  --{listen,initial-advertise}"-peer-urls=http://127.0.0.1:9401"
await "the store" "$bin/synodctl" "--endpoints=$store" get chat
for i in 1 2 3; do
  start "balancer-$i" "$bin/synod-balancer" "--backends=$store" --stored-routes \
    "--listen=127.0.0.1:941$i" "--admin-listen=127.0.0.1:942$i" "--admin-grpc-listen=127.0.0.1:943$i"
  start "replica-$i" python3 -B "$example/server.py" "http://$store" "127.0.0.1:944$i"
done
await "the routes" "$bin/synodctl" --admin=127.0.0.1:9431 lb apply "$example/routes.yaml"
for i in 1 2 3; do await "balancer $i" has_replicas "127.0.0.1:943$i"; done

echo "The chat is up behind 127.0.0.1:9411, 9412 and 9413. Press Ctrl-C to stop it."
wait
