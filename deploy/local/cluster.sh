# shellcheck shell=bash disable=SC2034
# What up.sh and down.sh share: where the local cluster lives and which processes are its own.
# Sourced, with `set -euo pipefail` in force.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
bin=$(realpath -m "$root/build/release/bin")
state=$root/build/local

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# The front door's port: what was asked for, that of the cluster that is here, or etcd's.
port=${SYNOD_PORT:-$(cat "$state/port" 2> /dev/null || echo 2379)}
unset SYNOD_PORT # Ours alone.
case $port in *[!0-9]* | "" | ??????*) fail "SYNOD_PORT is '$port'; expected a number from 1024 to 15000" ;; esac
[ "$port" -ge 1024 ] && [ "$port" -le 15000 ] ||
  fail "SYNOD_PORT is '$port'; expected a number from 1024 to 15000"

# There when the cluster speaks TLS: its throw-away authority and the certificates.
tls=$state/tls

# All ports move with it. By default node 1 has its client port at 12379, node 2 at 22379, and so on.
balancer_address=127.0.0.1:$port
admin=127.0.0.1:$((port + 2))
admin_grpc=127.0.0.1:$((port + 3))
client_address() { echo "127.0.0.1:$((${1}0000 + port))"; }
peer_address() { echo "127.0.0.1:$((${1}0000 + port + 1))"; }
metrics_address() { echo "127.0.0.1:$((${1}0000 + port + 2))"; }

# Prints the comment at the head of the script.
usage() {
  sed -n '2,/^set /{/^set /d; s/^# \{0,1\}//; p}' "$0"
}

# One up.sh or down.sh at a time in this tree. The lock goes with the process that holds it.
take_lock() {
  mkdir -p "$state"
  exec 9> "$state/lock"
  flock -n 9 || fail "another up.sh or down.sh is running in $state; wait for it to finish"
}

# How many nodes the data directories were made for; empty when there are none.
recorded_nodes() {
  cat "$state/nodes" 2> /dev/null || true
}

# The argument that tells one of our processes from the others.
identifying_flag() {
  if [ "$1" = balancer ]; then echo "--listen=$balancer_address"; else echo "--name=$1"; fi
}

# Prints the process id in NAME.pid if that process is alive and is the one we started there: ids
# are reused, so its program and its name are compared too.
running_pid() {
  local pid exe
  pid=$(cat "$state/$1.pid" 2> /dev/null) || return 1
  exe=$(readlink "/proc/$pid/exe" 2> /dev/null) || return 1
  case "${exe% (deleted)}" in "$bin/synod-node" | "$bin/synod-balancer") ;; *) return 1 ;; esac
  tr '\0' '\n' 2> /dev/null < "/proc/$pid/cmdline" | grep -qxF -- "$(identifying_flag "$1")" || return 1
  echo "$pid"
}

# Stops NAME if it runs. Asks first, and insists after ten seconds: a node that is killed recovers from its log.
stop() {
  local name=$1 pid deadline=$((SECONDS + 10))
  if pid=$(running_pid "$name"); then
    kill -TERM "$pid" 2> /dev/null || true
    while running_pid "$name" > /dev/null; do
      [ $SECONDS -lt $deadline ] || kill -KILL "$pid" 2> /dev/null || true
      sleep 0.05
    done
    echo "$name stopped (pid $pid)"
  fi
  rm -f "$state/$name.pid"
}
