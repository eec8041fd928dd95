# shellcheck shell=bash disable=SC2034
# Paths, ports and process helpers shared by the scripts in this directory. Must be sourced with
# `set -euo pipefail` in effect.

scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
if [ -d "$scripts/bin" ]; then # A release archive.
  root=$scripts bin=$scripts/bin state=$scripts/data
else
  root=${scripts%/*/*} bin=$root/build/release/bin state=$root/build/local
fi
bin=$(realpath -m "$bin")

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# The balancer's port is SYNOD_PORT. It defaults to the port of the existing cluster, or to 2379 if
# there is no cluster.
port=${SYNOD_PORT:-$(cat "$state/port" 2> /dev/null || echo 2379)}
unset SYNOD_PORT # Do not pass this variable to child processes.
case $port in *[!0-9]* | "" | ??????*) fail "SYNOD_PORT is '$port'; expected a number from 1024 to 15000" ;; esac
[ "$port" -ge 1024 ] && [ "$port" -le 15000 ] ||
  fail "SYNOD_PORT is '$port'; expected a number from 1024 to 15000"

# The balancer's policies. LocalClusterTest compares this list with the balancer's own.
policies=(round_robin random ring_hash least_request weighted performance)

# This directory holds the test CA and the certificates. It exists only if the cluster uses TLS.
tls=$state/tls

# All ports are derived from $port. By default, the nodes' client ports are 12379, 22379, and so on.
balancer_address=127.0.0.1:$port
admin=127.0.0.1:$((port + 2))
admin_grpc=127.0.0.1:$((port + 3))
# These functions take the number of a node and, outside the root, the number of its shard.
client_address() { echo "127.0.0.1:$((${1}0000 + 4 * ${2:-0} + port))"; }
peer_address() { echo "127.0.0.1:$((${1}0000 + 4 * ${2:-0} + port + 1))"; }
metrics_address() { echo "127.0.0.1:$((${1}0000 + 4 * ${2:-0} + port + 2))"; }

# Prints the header comment of the calling script.
usage() {
  sed -n '2,/^set /{/^set /d; s/^# \{0,1\}//; p}' "$0"
}

# Prevents concurrent runs of up.sh and down.sh in this checkout. The lock is released on exit.
take_lock() {
  mkdir -p "$state"
  exec 9> "$state/lock"
  flock -n 9 || fail "another up.sh or down.sh is running in $state; wait for it to finish"
}

# Prints the number of nodes in the existing cluster, or nothing if there is no cluster.
recorded_nodes() {
  cat "$state/nodes" 2> /dev/null || true
}

# Prints the command-line argument that identifies the process NAME.
identifying_flag() {
  if [ "$1" = balancer ]; then echo "--listen=$balancer_address"; else echo "--name=$1"; fi
}

# Prints the PID stored in NAME.pid if that process is running and was started by up.sh. Because
# PIDs are reused, this function also checks the executable and the identifying flag.
running_pid() {
  local pid exe
  pid=$(cat "$state/$1.pid" 2> /dev/null) || return 1
  exe=$(readlink "/proc/$pid/exe" 2> /dev/null) || return 1
  case "${exe% (deleted)}" in "$bin/synod-node" | "$bin/synod-balancer") ;; *) return 1 ;; esac
  tr '\0' '\n' 2> /dev/null < "/proc/$pid/cmdline" | grep -qxF -- "$(identifying_flag "$1")" || return 1
  echo "$pid"
}

# Stops NAME if it is running. Sends SIGTERM first, and SIGKILL if the process is still running
# after ten seconds. SIGKILL is safe, because a node recovers from its log.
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
