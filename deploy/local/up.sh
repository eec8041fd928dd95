#!/bin/bash
# Starts a local cluster of three nodes and a balancer on the loopback interface.
#
#   deploy/local/up.sh                  start any processes that are not running
#   deploy/local/up.sh --policy=random  set the balancing policy, also in a running balancer and
#                                       for later starts: performance (the default), round_robin,
#                                       random, weighted, least_request or ring_hash
#   SYNOD_NODES=5 deploy/local/up.sh    start five nodes (valid counts are 1, 3 and 5)
#   SYNOD_SHARDS=2 deploy/local/up.sh   start two shards: the root and s1 (at most 16)
#   SYNOD_PORT=2479 deploy/local/up.sh  run the balancer on port 2479 and shift the other ports
#                                       by the same amount
#   deploy/local/up.sh --tls            enable TLS on all ports, with generated certificates
#
# In a source tree, first installs the missing dependencies and builds the programs. Starts the
# processes and waits until the cluster is ready. Then writes and reads one key through the
# balancer. If the cluster does not become ready, the script stops the processes that it started.
#
# Data is stored in build/local/n1/ and so on, logs in build/local/*.log and PIDs in
# build/local/*.pid. The balancer reads build/local/balancer.json, and reloads it on SIGHUP. Run
# deploy/local/down.sh to stop the cluster.
set -euo pipefail
# shellcheck source=deploy/local/cluster.sh
source "$(dirname "${BASH_SOURCE[0]}")/cluster.sh"

nodes=${SYNOD_NODES:-$(recorded_nodes)}
nodes=${nodes:-3}
recorded_shards=$(cat "$state/shards" 2> /dev/null || echo 1)
shards=${SYNOD_SHARDS:-$recorded_shards}
unset SYNOD_NODES SYNOD_SHARDS # Do not pass these variables to child processes.
balancer_config=$state/balancer.json

# The root's nodes are named n1, n2, ..., and those of the shard s1 are named s1-n1, s1-n2, ....
# nodes_of PREFIX: prints the names of one shard's nodes.
nodes_of() { seq -f "${1}n%g" "$nodes"; }

# address_of client|peer|metrics NODE
address_of() {
  [[ $2 =~ ^(s([0-9]+)-)?n([0-9])$ ]]
  "$1_address" "${BASH_REMATCH[3]}" "${BASH_REMATCH[2]}"
}

# Prints the comma-separated client addresses of the nodes with this prefix.
endpoints_of() {
  local name
  for name in $(nodes_of "$1"); do address_of client "$name"; done | paste -sd ,
}

is_port_open() {
  (exec 3<> "/dev/tcp/${1%:*}/${1##*:}") 2> /dev/null
}

# Prints the addresses that NAME listens on.
addresses_of() {
  case $1 in
    balancer) echo "$balancer_address $admin $admin_grpc" ;;
    *) echo "$(address_of client "$1") $(address_of peer "$1") $(address_of metrics "$1")" ;;
  esac
}

# Fails if any of the named processes cannot start because one of its addresses is in use. Skips
# processes that are already running.
require_free_addresses() {
  local name address
  for name in "$@"; do
    running_pid "$name" > /dev/null && continue
    for address in $(addresses_of "$name"); do
      is_port_open "$address" &&
        fail "$address, needed by $name, is already in use; stop the program that uses it or choose other ports: SYNOD_PORT=2479 $0"
    done
  done
  return 0
}

# start NAME PROGRAM ARGUMENT...
# Starts PROGRAM in the background as NAME unless it is already running.
start() {
  local name=$1 pid
  shift
  if pid=$(running_pid "$name"); then
    case $(readlink "/proc/$pid/exe") in
      *"(deleted)") echo "$name is running an older build (pid $pid); run down.sh and up.sh to upgrade" ;;
      *) echo "$name is running (pid $pid)" ;;
    esac
    return
  fi
  setsid "$@" >> "$state/$name.log" 2>&1 < /dev/null 9>&- &
  echo $! > "$state/$name.pid"
  echo "$name started (pid $!)"
  started+=("$name")
}

# EXIT trap. On failure, stops the processes that this run started, so that a partial cluster does
# not interfere with the next run.
stop_started_on_failure() {
  local status=$? name
  trap - EXIT
  [ "$status" = 0 ] || for name in "${started[@]}"; do stop "$name"; done
  exit "$status"
}

start_node() {
  local name=$1 member initial_cluster=
  for member in $(nodes_of "${name%n*}"); do
    initial_cluster+=${initial_cluster:+,}$member=$scheme://$(address_of peer "$member")
  done
  start "$name" "$bin/synod-node" "--name=$name" "--data-dir=$state/$name" \
    "--listen-client-urls=$scheme://$(address_of client "$name")" \
    "--advertise-client-urls=$scheme://$(address_of client "$name")" \
    "--listen-peer-urls=$scheme://$(address_of peer "$name")" \
    "--initial-advertise-peer-urls=$scheme://$(address_of peer "$name")" \
    "--listen-metrics-urls=$scheme://$(address_of metrics "$name")" \
    "--initial-cluster=$initial_cluster" --initial-cluster-state=new \
    --initial-cluster-token=synod-local "${node_tls[@]}"
}

# Creates the balancer's configuration file, and stores the requested policy in it. The user may
# have added pools with their own policies, so only the first key of the file is rewritten.
write_balancer_config() {
  local first_key='^([^{]*\{[[:space:]]*"policy"[[:space:]]*:[[:space:]]*")[^"]*(.*)$'
  [ -e "$balancer_config" ] || echo '{ "policy": "performance" }' > "$balancer_config"
  [ -n "$policy" ] || return 0
  [[ $(< "$balancer_config") =~ $first_key ]] ||
    fail "cannot set the policy in $balancer_config; make \"policy\" the first key of that file"
  printf '%s\n' "${BASH_REMATCH[1]}$policy${BASH_REMATCH[2]}" > "$balancer_config.new"
  mv "$balancer_config.new" "$balancer_config"
  unset SYNOD_BALANCER_POLICY # The variable would override the file.
}

start_balancer() {
  start balancer "$bin/synod-balancer" "--listen=$balancer_address" \
    "--backends=$(endpoints_of "")" "--admin-listen=$admin" "--admin-grpc-listen=$admin_grpc" \
    "--config-file=$balancer_config" --console-controls --console-data "${balancer_tls[@]}"
}

# Makes a balancer that is already running read the requested policy from its file.
reload_balancer() {
  local pid
  [ -n "$policy" ] && pid=$(running_pid balancer) || return 0
  kill -HUP "$pid"
}

# A policy that was set with synodctl or in the console stays unless the file has changed.
enforce_policy() {
  local lb=(client "$balancer_address" "--admin=$admin_grpc" lb)
  [ -z "$policy" ] || [[ $("${lb[@]}" status --pool=default) =~ $'\n'"policy ${policy//-/_}," ]] ||
    "${lb[@]}" policy "$policy" > /dev/null ||
    fail "the running balancer did not switch to the policy $policy; see $state/balancer.log"
}

# Sets the TLS flags of the nodes and the balancer. Members authenticate each other with a separate
# CA, so that certificates issued for the client ports are not valid on the peer port. Clients need
# only the client CA's certificate.
use_tls() {
  [ -d "$tls/peer" ] || "$scripts/certificates.sh" "$tls/peer" node
  scheme=https
  node_tls=("--cert-file=$tls/node.crt" "--key-file=$tls/node.key"
    "--shard-trusted-ca-file=$tls/ca.crt"
    "--peer-cert-file=$tls/peer/node.crt" "--peer-key-file=$tls/peer/node.key"
    "--peer-trusted-ca-file=$tls/peer/ca.crt" --peer-client-cert-auth)
  balancer_tls=("--cert-file=$tls/balancer.crt" "--key-file=$tls/balancer.key"
    "--admin-cert-file=$tls/balancer.crt" "--admin-key-file=$tls/balancer.key"
    "--backend-trusted-ca-file=$tls/ca.crt")
  client_tls=("--cacert=$tls/ca.crt")
}

# client ADDRESS ARGUMENT...
client() {
  "$bin/synodctl" "--endpoints=$scheme://$1" "${client_tls[@]}" "${@:2}"
}

# Fails if a process has exited, because a new cluster does not become ready until all of its nodes
# are running. A node that has been removed from the cluster exits with status 0, and is left out.
check_processes() {
  local name pid
  for name in "${started[@]}"; do
    pid=$(cat "$state/$name.pid" 2> /dev/null) || continue
    ! kill -0 "$pid" 2> /dev/null || continue
    [ "$name" != balancer ] && wait "$pid" ||
      fail "$name has stopped: $(grep -v '^[^ ]* INFO ' "$state/$name.log" | tail -n 1) (full log: $state/$name.log)"
    echo "$name has left the cluster (see $state/$name.log)"
    rm "$state/$name.pid"
  done
}

# await NAME ADDRESS
# Waits up to one minute until ADDRESS serves a read, or rejects it for a reason that will not pass.
await() {
  local name=$1 address=$2 error="its port is closed" deadline=$((SECONDS + 60))
  local read=(get synod/hello)
  # Another shard may own the key.
  [ "$shards" = 1 ] || [ "$name" = balancer ] || read=(member list)
  until is_port_open "$address" && error=$(client "$address" "${read[@]}" 2>&1 > /dev/null); do
    case $error in
      *"user name is empty"*) needs_login=yes && return ;;
      *"permission denied"* | *"authentication failed"* | *"corrupt cluster"*) return 0 ;;
    esac
    sleep 0.1
    check_processes
    [ -e "$state/$name.pid" ] || return 0
    [ $SECONDS -lt $deadline ] ||
      fail "$name did not become ready: $error (full log: $state/$name.log)"
  done
}

# Adds each shard only once, so that a shard that the user has removed stays removed.
add_shards() {
  local i
  for ((i = 1; i < shards; i++)); do
    [ ! -e "$state/s$i.added" ] || continue
    client "$balancer_address" shard add "s$i" "--shard-endpoints=$(endpoints_of "s$i-")" ||
      fail "the cluster is running but the shard s$i was not added; fix the error above and run $0 again"
    touch "$state/s$i.added"
  done
}

write_and_read_one_key() {
  local value read
  value="written $(date -u +%Y-%m-%dT%H:%M:%SZ) by up.sh"
  client "$balancer_address" put synod/hello "$value" > /dev/null ||
    fail "the cluster is running but a write through $balancer_address failed; see $state/*.log"
  read=$(client "$balancer_address" get synod/hello --print-value-only) ||
    fail "the cluster is running but a read through $balancer_address failed; see $state/*.log"
  [ "$read" = "$value" ] || fail "wrote '$value', read '$read'; see $state/*.log"
  echo "wrote and read the key synod/hello through $balancer_address"
}

print_summary() {
  local name
  echo
  echo "Synod is up."
  printf '  %-10s %-16s etcd v3 API (client endpoint)\n' balancer "$balancer_address"
  printf '  %-10s %-16s console: %s://%s/\n' "" "$admin" "$scheme" "$admin"
  printf '  %-10s %-16s gRPC admin service\n' "" "$admin_grpc"
  for name in "${names[@]}"; do
    [ -e "$state/$name.pid" ] || continue
    printf '  %-10s %-16s metrics: %s://%s/metrics\n' "$name" "$(address_of client "$name")" \
      "$scheme" "$(address_of metrics "$name")"
  done
  [ -z "$policy" ] || echo "  policy: $policy"
  echo "  data, logs and PID files: $state"
}

print_next_steps() {
  local bench=synod-bench ctl=etcdctl endpoint=$scheme://$balancer_address
  command -v etcdctl > /dev/null || ctl=synodctl
  echo
  echo "Try next:"
  printf '  export PATH=%q:$PATH\n' "$bin"
  if [ "$endpoint" != http://127.0.0.1:2379 ]; then
    echo "  export {ETCDCTL,SYNODCTL}_ENDPOINTS=$endpoint SYNODCTL_ADMIN=$admin_grpc"
    bench+=" --endpoints=$balancer_address"
  fi
  if [ "$scheme" = https ]; then
    printf '  export {ETCDCTL,SYNODCTL}_CACERT=%q\n' "$tls/ca.crt"
    bench+=' --cacert="$ETCDCTL_CACERT"'
  fi
  [ "$shards" = 1 ] || echo "  synodctl shard move greeting --to=s1 --observe=0 && synodctl shard list"
  cat << TRY
  $ctl put greeting hello && $ctl get greeting
  synodctl doctor
  synodctl paxos trace
  $bench --operation=get --keys=100 --rate=600 --duration=10m &> /dev/null &
  synodctl lb weights n1=4 && synodctl lb policy weighted

The console shows the load, and can change the policy. docs/introduction/tour.md has a longer tour,
and examples/ has clients and services. To stop the cluster, run deploy/local/down.sh [--wipe].
TRY
}

# Sets $policy, or fails. The balancer cannot check the name, because it may not be built yet.
select_policy() {
  for policy in "${policies[@]}"; do [ "$policy" != "$1" ] || return 0; done
  fail "unknown policy '$1'; allowed: ${policies[*]}"
}

want_tls=
policy=
while [ $# -gt 0 ]; do
  case $1 in
    --policy=*) select_policy "${1#*=}" ;;
    --policy) select_policy "${2:-}" && shift ;;
    --tls) want_tls=yes ;;
    --help | -h) usage && exit 0 ;;
    *) fail "unknown argument '$1'; allowed: --policy=NAME, --tls, --help (SYNOD_NODES=5 starts five nodes)" ;;
  esac
  shift
done
case $nodes in 1 | 3 | 5) ;; *) fail "SYNOD_NODES is '$nodes'; expected 1, 3 or 5" ;; esac
case $shards in [1-9] | 1[0-6]) ;; *) fail "SYNOD_SHARDS is '$shards'; expected 1 to 16" ;; esac
take_lock
[ "$shards" -ge "$recorded_shards" ] ||
  fail "$state contains $recorded_shards shards; to start fewer, first run deploy/local/down.sh --wipe"
[ "$(recorded_nodes)" = "" ] || [ "$(recorded_nodes)" = "$nodes" ] ||
  fail "$state contains a $(recorded_nodes)-node cluster; to start a $nodes-node cluster, first run deploy/local/down.sh --wipe"
recorded_port=$(cat "$state/port" 2> /dev/null || true)
[ "${recorded_port:-$port}" = "$port" ] ||
  fail "$state contains a cluster on port $recorded_port; to use port $port, first run deploy/local/down.sh --wipe"

[ -z "$want_tls" ] || [ -d "$tls" ] || [ -z "$recorded_port" ] ||
  fail "$state contains a cluster without TLS; to enable TLS, first run deploy/local/down.sh --wipe"

mapfile -t names < <(
  nodes_of ""
  for ((i = 1; i < shards; i++)); do nodes_of "s$i-"; done
)
require_free_addresses "${names[@]}" balancer

if [ -e "$root/deploy/build.sh" ]; then
  "$root/deploy/packages.sh" build tour
  "$root/deploy/build.sh" release programs
  source "$root/deploy/environment.sh"
fi

scheme=http
node_tls=()
balancer_tls=()
client_tls=()
[ -z "$want_tls" ] || [ -d "$tls" ] || "$scripts/certificates.sh" "$tls" node balancer
[ ! -d "$tls" ] || use_tls

write_balancer_config
reload_balancer
echo "$nodes" > "$state/nodes"
echo "$shards" > "$state/shards"
echo "$port" > "$state/port"
started=()
needs_login=
trap stop_started_on_failure EXIT
for name in "${names[@]}"; do start_node "$name"; done
start_balancer
for name in "${names[@]}"; do await "$name" "$(address_of client "$name")"; done
await balancer "$balancer_address"
trap - EXIT # If the cluster rejects the write, it must keep running so that it can be repaired.
enforce_policy
add_shards
if [ -n "$needs_login" ]; then
  echo "authentication is enabled, so no key was written; to log in, export SYNODCTL_USER=NAME:PASSWORD"
  [ "$shards" = 1 ] || [ -n "${SYNOD_BALANCER_BACKEND_USER:-}" ] ||
    echo "the balancer needs a login to find the shards; restart it with SYNOD_BALANCER_BACKEND_USER=NAME:PASSWORD"
else
  write_and_read_one_key
fi
print_summary
print_next_steps
