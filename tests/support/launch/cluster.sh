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

# Member N serves clients on port <prefix>N0 and peers on port <prefix>N1.
declare -A port_prefixes=([synod]=47 [etcd]=48 [baseline]=46 [control]=45)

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
  "$root/deploy/local/certificates.sh" "$tls" member
  client_flags=("--trusted-ca-file=$tls/ca.crt")
}

# start_member SIDE NUMBER CLUSTER STATE: starts the member mNUMBER and sets $pid and $address.
# CLUSTER and STATE are the values of --initial-cluster and --initial-cluster-state.
start_member() {
  local side=$1 i=$2 cluster=$3 state=$4 port=${port_prefixes[$1]} program=$bin/synod-node
  local scheme=http${tls:+s}
  case $side in
    etcd) program=$etcd ;;
    baseline) program=$baseline/synod-node ;;
  esac
  address=127.0.0.1:$port${i}0
  run "$side-m$i" "$program" "--name=m$i" "--data-dir=$work/$side/m$i" \
    "--listen-client-urls=$scheme://$address" "--advertise-client-urls=$scheme://$address" \
    "--listen-peer-urls=http://127.0.0.1:$port${i}1" \
    "--initial-advertise-peer-urls=http://127.0.0.1:$port${i}1" \
    "--initial-cluster=$cluster" "--initial-cluster-state=$state" "--initial-cluster-token=$side" \
    "--quota-backend-bytes=$((16 << 30))" "${member_flags[@]}" \
    ${tls:+"--cert-file=$tls/member.crt" "--key-file=$tls/member.key"}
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

# haproxy_configuration PORT HOST:PORT...: prints an HAProxy configuration that uses HTTP/2 for both
# the frontend and the backends.
haproxy_configuration() {
  local port=$1 address n=0
  shift
  cat << END
global
  maxconn 4096
defaults
  mode http
  timeout connect 5s
  timeout client 1h
  timeout server 1h
frontend f
  bind 127.0.0.1:$port proto h2
  default_backend b
backend b
  balance roundrobin
END
  for address in "$@"; do echo "  server m$((++n)) $address proto h2"; done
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

start_balancer() { # Starts a balancer with default settings in front of the Synod cluster.
  local pid
  run synod-balancer "$bin/synod-balancer" --listen=127.0.0.1:4700 "--backends=${addresses[synod]}" \
    --admin-listen=127.0.0.1:4701 --admin-grpc-listen=127.0.0.1:4702
  proxies[synod-balancer]=$pid
  addresses[synod-balancer]=127.0.0.1:4700
}

start_proxies() { # Starts all proxies. Both clusters must be running.
  local etcd_members=${addresses[etcd]//,/ } synod_members=${addresses[synod]//,/ } pid
  start_balancer
  # shellcheck disable=SC2086 # Word splitting is intended.
  haproxy_configuration 4800 $etcd_members > "$work/haproxy.cfg"
  run haproxy haproxy -db -f "$work/haproxy.cfg"
  proxies[haproxy]=$pid
  # To compare generic gRPC proxying, put a second balancer and a second HAProxy in front of the
  # same backend. Use Synod, because it is faster than etcd.
  run plain-balancer "$bin/synod-balancer" --generic --listen=127.0.0.1:4703 \
    "--backends=${addresses[synod]}" --admin-listen=127.0.0.1:4704 --admin-grpc-listen=127.0.0.1:4705
  proxies[plain-balancer]=$pid
  # shellcheck disable=SC2086
  haproxy_configuration 4802 $synod_members > "$work/plain-haproxy.cfg"
  run plain-haproxy haproxy -db -f "$work/plain-haproxy.cfg"
  proxies[plain-haproxy]=$pid
  mkdir -p "$work/nginx"
  # shellcheck disable=SC2086
  nginx_configuration 4801 $etcd_members > "$work/nginx.cfg"
  run nginx nginx -e "$work/nginx/errors" -c "$work/nginx.cfg"
  addresses[haproxy]=127.0.0.1:4800
  addresses[nginx]=127.0.0.1:4801
  addresses[plain-balancer]=127.0.0.1:4703
  addresses[plain-haproxy]=127.0.0.1:4802
  await 127.0.0.1:4700
  await 127.0.0.1:4800
  await 127.0.0.1:4801
  await 127.0.0.1:4703
  await 127.0.0.1:4802
  proxies[nginx]="$pid $(pgrep -d ' ' -P "$pid")"
}
