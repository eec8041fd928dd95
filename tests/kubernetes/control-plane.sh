#!/bin/bash
# Runs a Kubernetes control plane whose only store is Synod, and checks that it does not notice
# failures of the store. Needs root, and changes nothing outside its own namespaces.
#
#   tests/kubernetes/control-plane.sh [--switch] [DIRECTORY_OF_SYNOD_PROGRAMS]
#
# With --switch, the control plane starts on etcd, and the check is a switch to a standby, which
# runs on the ports 3379 to 3381.
#
# Every node and Kubernetes component runs with the unmodified command line of the static pod
# manifest that kubeadm generates for it, and with kubeadm's certificates. Each node has its own
# machine (network and mount namespaces). The balancer listens on the API server's machine, at the
# address where kubeadm expects the local etcd member. There are no kubelets.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
lab=${SYNOD_LAB_DIR:-$root/build/kubernetes}
work=$lab/control-plane
arguments=("$@")
switches=false ports=2 # The first digit of the nodes' ports.
[ "${1:-}" != --switch ] || { switches=true ports=3 && shift; }
bin=$(realpath "${1:-$root/build/release/bin}")
PATH=$bin:$lab/env/bin:$PATH
export KUBECONFIG=/etc/kubernetes/super-admin.conf KUBECACHEDIR=$work/kubectl-cache
leader_kills=${SYNOD_LEADER_KILLS:-5}
members=(1 2 3)
etcd_pki=/etc/kubernetes/pki/etcd
declare -A pids

fail() {
  echo "FAILED: $*; the logs are in $work" >&2
  exit 1
}

# await DESCRIPTION COMMAND...: repeats the command until it succeeds.
await() {
  local description=$1 deadline=$((SECONDS + 240))
  shift
  until "$@" > "$work/await.log" 2>&1; do
    ((SECONDS < deadline)) || fail "timed out waiting for $description"
    sleep 0.5
  done
}

# start NAME COMMAND...: runs the command in the background.
start() {
  local name=$1
  shift
  "$@" >> "$work/$name.log" 2>&1 &
  pids[$name]=$!
}

# stop NAME SIGNAL
stop() {
  kill "-$2" "${pids[$1]}"
  wait "${pids[$1]}" 2> /dev/null || [ "$2" = KILL ] || fail "$1 did not stop cleanly"
}

# --- Machines ---

address() { echo "10.0.0.1$1"; }

# Replaces the shell with a command that runs on the machine of member $1.
exec_on() {
  local member=$1
  shift
  exec ip netns exec "m$member" sh -ec 'mount --bind "$0/kubernetes" /etc/kubernetes
    mount --bind "$0/etcd" /var/lib/etcd
    exec "$@"' "$work/m$member" "$@"
}

create_machines() {
  local dir member
  mount -t tmpfs run /run
  for dir in /etc /var/lib /usr/libexec; do # The directories in which Kubernetes creates files.
    mkdir -p "/run/upper$dir" "/run/work$dir"
    mount -t overlay private -o "lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir" "$dir"
  done
  mkdir -p /etc/kubernetes /var/lib/etcd "$work/m0/kubernetes"
  mount --bind "$work/m0/kubernetes" /etc/kubernetes
  ip link set lo up
  ip link add lan up type bridge
  ip address add "$(address 0)/24" dev lan
  for member in "${members[@]}"; do
    mkdir -p "$work/m$member"/{kubernetes/pki/etcd,etcd}
    ip netns add "m$member"
    ip link add "m$member" master lan up type veth peer name eth0 netns "m$member"
    ip -n "m$member" address add "$(address "$member")/24" dev eth0
    ip -n "m$member" link set eth0 up
    ip -n "m$member" link set lo up
  done
}

# Prints kubeadm's configuration for machine $1. As in kubeadm's procedure for an external etcd
# cluster, the only setting for etcd is the list of members.
kubeadm_config() {
  local member cluster=
  for member in "${members[@]}"; do cluster+=",m$member=https://$(address "$member"):2380"; done
  cat << END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: $(address "$1") }
nodeRegistration: { name: m$1, criSocket: "unix:///none.sock" }
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short | grep -oE '^v[0-9]+\.[0-9]+\.[0-9]+')
etcd: { local: { extraArgs: [{ name: initial-cluster, value: "${cluster#,}" }] } }
END
}

run_kubeadm() {
  local member phase
  kubeadm_config 0 > "$work/m0/kubeadm.yaml"
  for phase in "certs all" "kubeconfig all" "control-plane all"; do
    kubeadm init phase $phase --config "$work/m0/kubeadm.yaml"
  done
  for member in "${members[@]}"; do
    kubeadm_config "$member" > "$work/m$member/kubeadm.yaml"
    cp "$etcd_pki"/ca.{crt,key} "$work/m$member/kubernetes/pki/etcd"
    for phase in "certs etcd-server" "certs etcd-peer" "etcd local"; do
      (exec_on "$member" kubeadm init phase $phase --config "$work/m$member/kubeadm.yaml")
    done
  done
}

# manifest_flags MACHINE COMPONENT: prints the flags of a static pod, one per line.
manifest_flags() { sed -n 's/^    - --/--/p' "$work/m$1/kubernetes/manifests/$2.yaml"; }

# --- The store ---

# ctl HOST[:PORT] ARGUMENT...
ctl() {
  local endpoint=$1
  [[ $endpoint = *:* ]] || endpoint+=:2379
  synodctl --endpoints="https://$endpoint" --cacert="$etcd_pki/ca.crt" \
    --cert="$etcd_pki/healthcheck-client.crt" --key="$etcd_pki/healthcheck-client.key" "${@:2}"
}

# probe MEMBER PATH: sends a request to the port that kubeadm's probes use.
probe() { ip netns exec "m$1" curl -fsS --max-time 10 "http://127.0.0.1:${ports}381$2"; }

# endpoints PORT
endpoints() { echo "$(address 1):$1,$(address 2):$1,$(address 3):$1"; }

node_flags() {
  manifest_flags "$1" etcd | if $switches; then
    sed -E 's/:2(379|380|381)/:3\1/g; s|=/var/lib/etcd|&/synod|'
  else
    cat
  fi
}

start_node() {
  local flags
  mapfile -t flags < <(node_flags "$1")
  start "m$1" exec_on "$1" synod-node "${flags[@]}"
}

start_etcd_and_import_it() {
  local member flags
  for member in "${members[@]}"; do
    mapfile -t flags < <(manifest_flags "$member" etcd)
    start "etcd$member" exec_on "$member" "$etcd" "${flags[@]}"
  done
  await "etcd" ctl "$(address 1)" snapshot save "$work/etcd.db"
  for member in "${members[@]}"; do
    mapfile -t flags < <(node_flags "$member" |
      grep -E '^--(name|data-dir|initial-cluster|initial-advertise-peer-urls)=')
    (exec_on "$member" synodctl migrate "$work/etcd.db" --standby "${flags[@]}" > /dev/null)
  done
}

follow() { ctl "$(address 1):3379" migrate --follow="$(endpoints 2379)" "$@"; }

start_balancer() {
  local etcd_flags=()
  ! $switches || etcd_flags=(--etcd-endpoints="$(endpoints 2379)"
    --etcd-trusted-ca-file="$etcd_pki/ca.crt" --etcd-cert-file="$etcd_pki/healthcheck-client.crt"
    --etcd-key-file="$etcd_pki/healthcheck-client.key")
  start balancer synod-balancer --listen=127.0.0.1:2379 \
    --backends="$(endpoints "${ports}379")" "${etcd_flags[@]}" \
    --cert-file="$etcd_pki/server.crt" --key-file="$etcd_pki/server.key" \
    --client-cert-auth --trusted-ca-file="$etcd_pki/ca.crt" \
    --backend-cert-file="$etcd_pki/healthcheck-client.crt" \
    --backend-key-file="$etcd_pki/healthcheck-client.key" \
    --backend-trusted-ca-file="$etcd_pki/ca.crt"
  await "the balancer" ctl 127.0.0.1 endpoint health
}

# Sets `leader` to the member that leads the cluster.
find_leader() {
  for leader in "${members[@]}"; do
    probe "$leader" /metrics | grep -x 'etcd_server_is_leader 1' && return
  done
  return 1
}

# Writes a key through the first member and prints the new revision.
advance_revision() {
  ctl "$(address 1)" put control-plane-test "" -w json | grep -oP '"revision":\K[0-9]+'
}

# --- Kubernetes ---

start_component() {
  local flags
  mapfile -t flags < <(manifest_flags 0 "$1")
  start "$1" "$1" "${flags[@]}"
}

# api PATH [CURL_OPTION...]: calls the API server. Unlike kubectl, it never retries.
api() {
  curl -fsS --cacert /etc/kubernetes/pki/ca.crt --cert "$work/admin.pem" "${@:2}" \
    "https://$(address 0):6443$1"
}

# lease_field COMPONENT JSONPATH
lease_field() { kubectl -n kube-system get lease "$1" -o "jsonpath=$2"; }

lease_holders() {
  local component
  for component in kube-controller-manager kube-scheduler; do
    lease_field "$component" '{.spec.holderIdentity} {.spec.acquireTime} {.spec.leaseTransitions} '
  done
}

is_renewed_since() { [ "$(lease_field "$1" '{.spec.renewTime}')" != "$2" ]; }

# Prints one line per resource, with the number of times that its watch caches have listed it. A
# few resources have two caches, so the initial count is not always 1.
cache_lists() { api /metrics | grep '^apiserver_watch_cache_initializations_total'; }

has_relisted() {
  cache_lists > "$work/cache-lists" || fail "cannot read the API server's metrics"
  ! diff "$work/initial-cache-lists" "$work/cache-lists"
}

# caches_have_reached REVISION
caches_have_reached() {
  api /metrics | awk -v revision="$1" '/^apiserver_watch_cache_resource_version/ {
    ++count; if ($2 < revision) { print; ++behind } } END { exit !count || behind }'
}

has_scheduled_pods() {
  [ "$(kubectl get pods --field-selector=spec.nodeName=worker -o name | wc -l)" = "$1" ]
}

# Changes the size of a deployment, which takes both the controller manager and the scheduler.
scale_deployment() {
  replicas=$((replicas == 10 ? 3 : 10))
  kubectl scale deployment web --replicas="$replicas" > /dev/null
  await "$replicas scheduled pods" has_scheduled_pods "$replicas"
}

create_objects() {
  kubectl create -f - << END
apiVersion: v1
kind: Node
metadata: { name: worker }
status: { allocatable: { pods: "100" } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: counter }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      terminationGracePeriodSeconds: 0
      tolerations: [{ operator: Exists }]
      containers: [{ name: web, image: web }]
END
}

# Updates an object continuously, and prints the HTTP status and the duration of each update.
update_counter() {
  local count=0
  while true; do
    api /api/v1/namespaces/default/configmaps/counter -X PATCH -o /dev/null \
      -H 'Content-Type: application/merge-patch+json' -d "{\"data\":{\"n\":\"$((++count))\"}}" \
      -w '%{http_code} %{time_total}\n' 2> /dev/null || true
    sleep 0.05
  done
}

start_control_plane() {
  local member
  ! $switches || start_etcd_and_import_it
  for member in "${members[@]}"; do start_node "$member"; done
  for member in "${members[@]}"; do await "member $member" probe "$member" /readyz; done
  start_balancer
  awk '/client-(certificate|key)-data/ { print $2 }' "$KUBECONFIG" | base64 -d > "$work/admin.pem"
  start_component kube-apiserver
  await "the API server" api /readyz
  start_component kube-controller-manager
  start_component kube-scheduler
  create_objects > /dev/null
  replicas=1
  scale_deployment
  initial_holders=$(lease_holders)
  cache_lists > "$work/initial-cache-lists"
  start updates update_counter
  start watch api '/api/v1/namespaces/default/configmaps?watch=true' --no-buffer
}

# check EVENT: fails unless the control plane is working and has not noticed anything.
check() {
  local name
  scale_deployment
  for name in kube-controller-manager kube-scheduler; do
    await "$name to renew its lease" \
      is_renewed_since "$name" "$(lease_field "$name" '{.spec.renewTime}')"
  done
  for name in "${!pids[@]}"; do kill -0 "${pids[$name]}" || fail "$name exited after $1"; done
  [ "$(lease_holders)" = "$initial_holders" ] || fail "a lease changed hands after $1"
  ! has_relisted || fail "a watch cache re-listed after $1"
  echo "ok: $1: both leases kept, no re-list of $(wc -l < "$work/cache-lists") resources"
}

# Prints statistics of the updates since the previous call, and sets `failed_updates`.
report_updates() {
  cp "$work/updates.log" "$work/reported-updates.log"
  : > "$work/updates.log"
  failed_updates=$(grep -cv '^200 ' "$work/reported-updates.log" || true)
  awk -v failed="$failed_updates" '$2 > max { max = $2 }
    END { printf "    %d updates, %d failed, slowest %.2f s\n", NR, failed, max }' \
    "$work/reported-updates.log"
}

# --- The scenario ---

kill_leaders() {
  local round
  for ((round = 1; round <= leader_kills; ++round)); do
    await "a leader" find_leader
    stop "m$leader" KILL
    scale_deployment
    start_node "$leader"
    await "member $leader" probe "$leader" /readyz
    check "killing the leader m$leader"
  done
  report_updates
  ((failed_updates == 0)) || fail "the balancer did not hide the leader's failure"
}

# The compaction shows that the watches of idle resources move too.
switch_from_etcd() {
  local member revision
  revision=$(advance_revision)
  follow --verify
  ctl 127.0.0.1 compaction "$revision" > /dev/null
  ctl "$(address 1):3379" compaction "$revision" > /dev/null
  report_updates
  follow --switch
  for member in "${members[@]}"; do
    stop "etcd$member" KILL
    unset "pids[etcd$member]"
  done
  check "switching from etcd"
  report_updates
  ((failed_updates == 0)) || fail "the balancer did not hide the switch"
}

# A balancer cannot hide its own restart, so updates that are in flight may fail.
restart_balancer() {
  local signal
  for signal in TERM KILL; do
    stop balancer "$signal"
    start_balancer
    check "restarting the balancer with SIG$signal"
    report_updates
  done
}

# Shows that the check can fail: a watch that resumes below the compaction revision must re-list.
force_relist() {
  stop balancer KILL
  advance_revision > /dev/null
  ctl "$(address 1)" compaction "$(advance_revision)" > /dev/null
  start_balancer
  await "the forced re-list" has_relisted
  echo "ok: negative control: the check detects a forced re-list"
}

main() {
  local old_revision
  rm -rf "$work"
  mkdir -p "$work"
  create_machines
  run_kubeadm > "$work/kubeadm.log"
  echo "synod-node" $(manifest_flags 1 etcd)
  start_control_plane
  check startup
  if $switches; then
    switch_from_etcd
    echo "PASSED in $SECONDS s"
    return
  fi
  old_revision=$(advance_revision)
  kill_leaders
  # The API server compacts only every five minutes, so compact in its place. The watches of idle
  # resources can then resume only if they have received a progress notification. Wait for two,
  # because the two caches of a resource share one metric.
  for _ in 1 2; do await "progress notifications" caches_have_reached "$(advance_revision)"; done
  ctl 127.0.0.1 compaction "$old_revision" > /dev/null
  restart_balancer
  force_relist
  echo "PASSED in $SECONDS s"
}

# The script runs as process 1 of a PID namespace, so every process ends when the script does.
if (($$ != 1)); then
  ((EUID == 0)) || { echo "control-plane.sh: must be run as root" >&2 && exit 77; }
  [ -x "$bin/synod-node" ] || { echo "control-plane.sh: no synod-node in $bin" >&2 && exit 1; }
  "$root/tests/kubernetes/install.sh" cluster
  ! $switches || etcd=$("$root/tests/bench/newest_etcd.sh")
  etcd=${etcd:-} exec unshare --net --mount --pid --kill-child --mount-proc "$0" "${arguments[@]}"
fi
trap 'exit 1' INT TERM
main
