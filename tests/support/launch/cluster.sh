# Functions that start the Synod clusters, etcd clusters and proxies for the shell scripts in
# tests/bench. All processes listen on loopback and store their data under $work. The functions
# need $root, $bin, $work and fail(). The sides "etcd" and "baseline" also need $etcd, a program,
# and $baseline, a directory with another release of Synod.

declare -A members=()   # Member PIDs by side. A "side" is a system under test, e.g. synod or etcd.
declare -A addresses=() # Comma-separated host:port list by side.
declare -A proxies=()   # PIDs by proxy name.
declare -A running=()   # Names of all running processes by PID.
tls=                    # Certificate directory. If set, new clusters serve clients over TLS.
client_flags=()         # synod-bench flags needed to connect to the clusters.
member_flags=()         # Additional flags for members that are started afterward.

# Member N serves clients on port <prefix>N0, peers on <prefix>N1 and metrics on <prefix>N2.
declare -A port_prefixes=([synod]=47 [etcd]=48 [baseline]=46 [control]=45)

config() { "$root/tests/support/launch/config.sh" "$tls" "$@"; }

run() { # run NAME PROGRAM ARGUMENT...: starts PROGRAM in the background and sets $pid.
  local name=$1
  shift
  "$@" >> "$work/$name.log" 2>&1 < /dev/null &
  pid=$!
  running[$pid]=$name
}

stop() { stop_with TERM "$@"; }

stop_with() { # stop_with SIGNAL PID...: stops processes started by run(), if they still run.
  local signal=$1 process stopped=()
  shift
  for process in "$@"; do
    [ -n "${running[$process]:-}" ] || continue
    unset "running[$process]"
    kill "-$signal" "$process" || true
    kill -CONT "$process" || true # A suspended process cannot handle the signal.
    stopped+=("$process")
  done
  for process in "${stopped[@]}"; do wait "$process" || true; done
} 2> /dev/null

retry() { # retry TIMEOUT_SECONDS POLL_SECONDS COMMAND...: repeats COMMAND until it succeeds.
  local deadline=$((SECONDS + $1))
  until "${@:3}" &> "$work/retry.log"; do
    [ $SECONDS -lt $deadline ] || fail "'${*:3}' failed for $1 s: $(tail -n 1 "$work/retry.log")"
    sleep "$2"
  done
}

http_request() { # http_request HOST:PORT/PATH CURL_FLAG...: sends a request to a client port.
  curl -sSf --http1.1 --noproxy '*' --max-time 5 ${tls:+--cacert "$tls/ca.crt"} \
    "http${tls:+s}://$1" "${@:2}"
}

enable_tls() { # Enables TLS for all clusters and clients started afterward.
  tls=$work/tls
  "$root/deploy/local/certificates.sh" "$tls" server
  client_flags=("--cacert=$tls/ca.crt")
}

# start_member SIDE NUMBER CLUSTER STATE: starts the member mNUMBER and sets $pid and $address.
# CLUSTER and STATE are the values of --initial-cluster and --initial-cluster-state.
start_member() {
  local side=$1 i=$2 cluster=$3 state=$4 port=${port_prefixes[$1]} program=$bin/synod-node
  local flags peer=127.0.0.1:$port${i}1
  case $side in
    etcd) program=$etcd ;;
    baseline) program=$baseline/synod-node ;;
  esac
  address=127.0.0.1:$port${i}0
  mapfile -t flags < <(config identity "m$i" "$work/$side/m$i" "http://$peer" "$cluster" &&
    config listeners "$address" "$peer" "127.0.0.1:$port${i}2")
  run "$side-m$i" "$program" "${flags[@]}" "--initial-cluster-state=$state" \
    "--initial-cluster-token=$side" "--quota-backend-bytes=$((16 << 30))" "${member_flags[@]}"
}

initial_cluster() { # initial_cluster SIDE COUNT: prints the names and peer URLs of COUNT members.
  local i cluster=
  for ((i = 1; i <= $2; i++)); do
    cluster+=${cluster:+,}m$i=http://127.0.0.1:${port_prefixes[$1]}${i}1
  done
  echo "$cluster"
}

remove_cluster() { # remove_cluster SIDE: kills the side's members and deletes their data.
  # shellcheck disable=SC2086 # Word splitting is intended.
  stop_with KILL ${members[$1]:-}
  rm -rf "${work:?}/$1"
  sync -f "$work" # Freeing the space must not slow down the next measurement.
}

start_cluster() { # start_cluster SIDE COUNT: replaces the side's cluster with an empty one.
  local side=$1 count=$2 port=${port_prefixes[$1]} i pid address
  remove_cluster "$side"
  mkdir -p "$work/$side"
  for ((i = 1; i <= count; i++)); do
    (exec 3<> "/dev/tcp/127.0.0.1/$port${i}1") 2> /dev/null &&
      fail "port $port${i}1, needed by $side, is already in use"
  done
  members[$side]=
  addresses[$side]=
  for ((i = 1; i <= count; i++)); do
    start_member "$side" "$i" "$(initial_cluster "$side" "$count")" new
    members[$side]+="$pid "
    addresses[$side]+=${addresses[$side]:+,}$address
  done
  await "${addresses[$side]}"
}

await() { # await ADDRESSES: waits until the cluster at ADDRESSES accepts writes.
  local attempt
  for attempt in 1 2 3 4 5 6 7 8 9 10; do
    timeout 30 "$bin/synod-bench" "--endpoints=$1" "${client_flags[@]}" --warmup=0s \
      --duration=100ms --keys=100 --operation=get > /dev/null 2>&1 && return
    sleep 0.5
  done
  fail "$1 is not serving after $attempt attempts: $(tail -qn 1 "$work"/*.log)"
}

leader_of() { # leader_of SIDE: prints the address of the leader.
  local attempt address
  for attempt in {1..50}; do
    for address in ${addresses[$1]//,/ }; do
      http_request "$address/metrics" | grep -x 'etcd_server_is_leader 1' > /dev/null &&
        echo "$address" && return
    done
    sleep 0.2
  done
  fail "$1 has no leader after $attempt attempts"
}

nginx_configuration() { # nginx_configuration PORT HOST:PORT...
  local port=$1 address kind
  shift
  cat << END
daemon off;
worker_processes auto;
pid $work/nginx/pid;
error_log $work/nginx/errors;
events { worker_connections 8192; }
http {
  access_log off;
$(for kind in client_body proxy fastcgi uwsgi scgi; do echo "  ${kind}_temp_path $work/nginx;"; done)
  upstream members {
$(for address in "$@"; do echo "    server $address;"; done)
    keepalive 1024;
    keepalive_requests 1000000000;
  }
  server {
    listen 127.0.0.1:$port http2;
    http2_max_concurrent_streams 1000;
    keepalive_requests 1000000000;
    client_max_body_size 0;
    location / { grpc_pass grpc://members; }
  }
}
END
}

start_proxy() { # start_proxy NAME PORT PROGRAM ARGUMENT...: returns when the proxy accepts writes.
  local pid
  run "$1" "${@:3}"
  proxies[$1]=$pid
  addresses[$1]=127.0.0.1:$2
  await "${addresses[$1]}"
}

start_balancer() { # start_balancer NAME PORT FLAG...: serves Synod. Also uses the next two ports.
  local flags
  mapfile -t flags < <(config balancer "127.0.0.1:$2" "127.0.0.1:$(($2 + 1))" \
    "127.0.0.1:$(($2 + 2))" "${addresses[synod]}")
  start_proxy "$1" "$2" "$bin/synod-balancer" "${flags[@]}" "${@:3}"
}

start_haproxy() { # start_haproxy NAME PORT SIDE
  config haproxy "127.0.0.1:$2" "${addresses[$3]}" 'balance roundrobin' > "$work/$1.cfg"
  start_proxy "$1" "$2" haproxy -db -f "$work/$1.cfg"
}

start_proxies() { # Starts all proxies. Both clusters must be running.
  start_balancer synod-balancer 4700
  start_haproxy haproxy 4800 etcd
  # To compare generic gRPC proxying, put a second balancer and a second HAProxy in front of the
  # same backend. Use Synod, because it is faster than etcd.
  start_balancer plain-balancer 4703 --generic
  start_haproxy plain-haproxy 4802 synod
  mkdir -p "$work/nginx"
  # shellcheck disable=SC2086 # Word splitting is intended.
  nginx_configuration 4801 ${addresses[etcd]//,/ } > "$work/nginx.cfg"
  start_proxy nginx 4801 nginx -e "$work/nginx/errors" -c "$work/nginx.cfg"
  proxies[nginx]+=" $(pgrep -d ' ' -P "${proxies[nginx]}")"
}
