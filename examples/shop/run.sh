#!/bin/bash
# Runs the shop on the loopback interface: three nodes, two balancers and three replicas of each
# service. It is independent of the cluster of deploy/local/up.sh.
#
#   examples/shop/run.sh                 build what is missing, and start what is not running
#   examples/shop/run.sh stop            stop everything, and keep the data
#   examples/shop/run.sh stop --wipe     also remove the data
#
# Data, credentials, logs and PID files are in build/shop. The shop uses 50 ports from 9300, or from
# SHOP_FIRST_PORT.
set -euo pipefail
example=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${example%/*/*}
bin=$root/build/release/bin
state=$root/build/shop
nodes=(n1 n2 n3)
replicas=({orders,inventory}-{1,2,3})

fail() {
  echo "run.sh: $*" >&2
  exit 1
}

# Prints the PID of the process NAME if it is running. PIDs are reused, so this also checks the
# variable that start() has given to the process.
running_pid() {
  local pid
  pid=$(cat "$state/$1.pid" 2> /dev/null) &&
    grep -qszxF "SHOP_PROCESS=$state/$1" "/proc/$pid/environ" && echo "$pid"
}

# start NAME COMMAND...: does nothing if NAME is running.
start() {
  ! running_pid "$1" > /dev/null || return 0
  SHOP_PROCESS=$state/$1 setsid "${@:2}" >> "$state/$1.log" 2>&1 < /dev/null 9>&- &
  echo $! > "$state/$1.pid"
  started+=("$1")
}

# stop NAME...: stops these processes at the same time, and kills those that take over 20 s.
stop() {
  local name pid deadline=$((SECONDS + 20))
  for name; do
    ! pid=$(running_pid "$name") || kill "$pid" 2> /dev/null || true
  done
  for name; do
    while pid=$(running_pid "$name"); do
      [ $SECONDS -lt $deadline ] || kill -KILL "$pid" 2> /dev/null || true
      sleep 0.05
    done
    rm -f "$state/$name.pid"
  done
}

# await DESCRIPTION COMMAND...: fails after a minute, or if a process of this run has exited.
await() {
  local name deadline=$((SECONDS + 60))
  until "${@:2}" &> /dev/null; do
    sleep 0.1
    for name in "${started[@]}"; do
      kill -0 "$(< "$state/$name.pid")" 2> /dev/null ||
        fail "$name has stopped: $(tail -n 1 "$state/$name.log") (full log: $state/$name.log)"
    done
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for $1; see $state/*.log"
  done
}

# Prints the ports of the process NAME, relative to the first port.
offsets_of() {
  case $1 in
    balancer) echo 0 1 2 3 ;;
    internal) echo 4 5 6 ;;
    n*) echo "1${1#n} 2${1#n}" ;;
    orders-*) echo "3${1#*-}" ;;
    inventory-*) echo "4${1#*-}" ;;
  esac
}

address() { echo "127.0.0.1:$((first_port + $1))"; }

is_ready() { curl --silent --fail --noproxy '*' --max-time 2 "http://$1/readyz"; }

start_store() {
  local i members=() backends=()
  for i in 1 2 3; do
    members+=("n$i=http://$(address "2$i")")
    backends+=("$(address "1$i")")
  done
  local IFS=,
  for i in 1 2 3; do
    start "n$i" "$bin/synod-node" "--name=n$i" "--data-dir=$state/n$i" \
      --{listen,advertise}"-client-urls=http://$(address "1$i")" \
      --{listen,initial-advertise}"-peer-urls=http://$(address "2$i")" \
      "--initial-cluster=${members[*]}" --initial-cluster-token=shop
  done
  for i in 1 2 3; do await "n$i" is_ready "$(address "1$i")"; done

  if [ ! -e "$state/has-users" ]; then
    "$example/create-users.sh" "$state/passwords" "$bin/synodctl" "--endpoints=${backends[*]}" ||
      fail "could not create the users; start over with: $0 stop --wipe"
    touch "$state/has-users"
  fi

  start_balancer balancer "--backends=${backends[*]}" "--service-listen=$(address 0)" \
    "--listen=$(address 1)" "--admin-listen=$(address 2)" "--admin-grpc-listen=$(address 3)"
  start_balancer internal "--backends=${backends[*]}" "--trusted-ca-file=$state/tls/ca.crt" \
    "--cert-file=$state/tls/internal.crt" "--key-file=$state/tls/internal.key" \
    "--listen=$(address 4)" "--admin-listen=$(address 5)" "--admin-grpc-listen=$(address 6)"
  await "the balancer" is_ready "$(address 2)"
  await "the internal balancer" is_ready "$(address 5)"
}

# start_balancer NAME FLAG...
start_balancer() {
  [ -e "$state/$1.yaml" ] || cp "$example/$1.yaml" "$state"
  SYNOD_BALANCER_BACKEND_USER=balancer:$(< "$state/passwords/balancer") \
    start "$1" "$bin/synod-balancer" "${@:2}" "--config-file=$state/$1.yaml" --watch-config-file
}

# Orders reads its certificate from a directory with fixed file names.
create_certificates() {
  [ ! -e "$state/tls/orders" ] || return 0
  "$root/deploy/local/certificates.sh" "$state/tls" internal orders guest
  mkdir "$state/tls/orders"
  ln -s ../ca.crt "$state/tls/orders"
  ln -s ../orders.crt "$state/tls/orders/tls.crt"
  ln -s ../orders.key "$state/tls/orders/tls.key"
}

# receives_calls NAME ADMIN_OFFSET
receives_calls() {
  "$bin/synodctl" "--admin=$(address "$2")" lb status "--pool=${1%-*}" |
    grep -E "$(address "$(offsets_of "$1")") .* (ready|draining)"
}

start_services() {
  local name balancer tls
  for name in "${replicas[@]}"; do
    balancer=$(address 1) tls=
    [[ $name != orders-* ]] || balancer=$(address 4) tls=$state/tls/orders
    SHOP_PORT=$((first_port + $(offsets_of "$name"))) SHOP_BALANCER=$balancer SHOP_TLS_DIR=$tls \
      SHOP_PASSWORD=$(< "$state/passwords/${name%-*}") start "$name" "$bin/shop-${name%-*}"
  done
  for name in "${replicas[@]}"; do
    await "$name" receives_calls "$name" 3
    [[ $name == orders-* ]] || await "$name" receives_calls "$name" 6
  done
}

print_next_steps() {
  cat << END
The shop is up.
  $(address 0)  shop.Orders and shop.Inventory, for callers
  $(address 1)  the store, for the services
  console: http://$(address 2)/
  data, passwords, logs and PID files: $state

Try next:
  grpcurl -plaintext $(address 0) list
  grpcurl -plaintext -d '{"id": "d1", "item": "tea", "quantity": 10}' $(address 0) shop.Inventory/Restock
  grpcurl -plaintext -d '{"id": "o1", "item": "tea", "quantity": 3}' $(address 0) shop.Orders/PlaceOrder
  grpcurl -plaintext -d '{"item": "tea"}' $(address 0) shop.Inventory/GetStock
  $bin/synodctl --admin=$(address 3) lb status

To stop the shop, run: $0 stop
END
  command -v grpcurl > /dev/null || echo "To install grpcurl, see examples/grpcurl/README.md."
}

# Fails before anything starts, so that another program is never mistaken for a part of the shop.
require_free_ports() {
  local name offset
  for name in "${nodes[@]}" balancer internal "${replicas[@]}"; do
    ! running_pid "$name" > /dev/null || continue
    for offset in $(offsets_of "$name"); do
      ! (exec 3<> "/dev/tcp/127.0.0.1/$((first_port + offset))") 2> /dev/null ||
        fail "$(address "$offset") is in use; to choose other ports, run: SHOP_FIRST_PORT=9400 $0"
    done
  done
}

up() {
  local user recorded_port
  recorded_port=$(cat "$state/first-port" 2> /dev/null || true)
  first_port=${SHOP_FIRST_PORT:-${recorded_port:-9300}}
  if ! [[ $first_port =~ ^[1-9][0-9]{3,4}$ ]] || ((first_port < 1024 || first_port > 32000)); then
    fail "SHOP_FIRST_PORT is '$first_port'; expected a number from 1024 to 32000"
  fi
  [ "${recorded_port:-$first_port}" = "$first_port" ] ||
    fail "the shop in $state uses port $recorded_port; first run: $0 stop --wipe"
  require_free_ports

  "$root/deploy/packages.sh" build
  "$root/deploy/build.sh" release synod-node synod-balancer synodctl shop
  # shellcheck source=../../deploy/environment.sh
  source "$root/deploy/environment.sh"

  echo "$first_port" > "$state/first-port"
  mkdir -p "$state/passwords"
  for user in root balancer orders inventory; do
    [ -s "$state/passwords/$user" ] || (umask 077 && openssl rand -hex 16 > "$state/passwords/$user")
  done
  started=()
  trap 'stop "${started[@]}"' EXIT # A failed start leaves nothing behind.
  create_certificates
  start_store
  start_services
  trap - EXIT
  print_next_steps
}

# The replicas stop first, because they need the balancers and the store to deregister.
down() {
  stop "${replicas[@]}"
  stop balancer internal
  stop "${nodes[@]}"
  echo "The shop has stopped."
}

case $* in
  "" | stop | "stop --wipe") ;;
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
  *) fail "unknown arguments '$*'; allowed: stop, stop --wipe, --help, or nothing" ;;
esac
[ -e "$root/deploy/build.sh" ] || fail "the shop must be built in a clone of Synod's repository"
# These variables would direct synodctl to another cluster.
unset "${!SYNODCTL_@}" "${!ETCDCTL_@}"
mkdir -p "$state"
exec 9> "$state/lock"
flock -n 9 || fail "another run.sh is using $state; wait for it to finish"
if [ $# = 0 ]; then up; else down; fi
[ "${2:-}" != --wipe ] || rm -rf "$state"
