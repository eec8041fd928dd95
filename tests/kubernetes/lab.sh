#!/bin/bash
# Runs a real Kubernetes cluster on one Debian 12 host with cgroup v1, as root and without an image
# registry. The control plane and CoreDNS run on a "hub". Each "machine" has its own kubelet,
# containerd and kube-proxy, and six local volumes. Network policies are not enforced.
#
#   lab.sh install          installs the programs and builds the sandbox image
#   lab.sh image NAME FILE  builds the image NAME:1 from a statically linked program
#   lab.sh up [MACHINES]    starts the cluster (default: 3 machines, named m1, m2, ...)
#   lab.sh power-off NAME   disconnects a machine without warning and kills its processes
#   lab.sh power-on NAME    starts a machine again
#   lab.sh hub COMMAND...   runs a command on the hub, for example kubectl or helm
#   lab.sh on NAME COMMAND...  runs a command in the network of a machine
#   lab.sh daemon NAME COMMAND...  runs a server on the hub until `down`
#   lab.sh down             stops everything and removes the namespaces, cgroups and volumes
#
# SYNOD_LAB_DIR   work directory (default: build/kubernetes); machines load images/*.tar from it
# SYNOD_BIN_DIR   Synod's programs (default: build/release/bin); a node is the API server's store
# SYNOD_LAB_IP    4 (default) or 6 for an IPv6-only cluster; read by `up`
#
# All addresses are in private network namespaces, and all mounts are in private mount namespaces.
# Cgroups are created below the caller's, so the caller's limits apply.
set -euo pipefail
self=$(readlink -f "${BASH_SOURCE[0]}")
root=${self%/tests/kubernetes/*}
export SYNOD_LAB_DIR=${SYNOD_LAB_DIR:-$root/build/kubernetes}
run=$SYNOD_LAB_DIR/run
export PATH=$SYNOD_LAB_DIR/env/bin:$SYNOD_LAB_DIR/helm/bin:$PATH
export KUBECONFIG=$run/admin.conf KUBECACHEDIR=$run/cache HELM_CACHE_HOME=$run/cache
export CONTAINERS_STORAGE_CONF=$SYNOD_LAB_DIR/storage.conf
controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

# Machine N has the address ${lan}1N, and its pods are in $(pod_subnet N).
ip_version=$(cat "$run/ip-version" 2> /dev/null || echo "${SYNOD_LAB_IP:-4}")
if [ "$ip_version" = 6 ]; then
  lan=fd00:200:: lan_suffix="/64 nodad" pods=fd00:244::/32 services=fd00:96::/112 anywhere=::/0
  pod_subnet() { echo "fd00:244:$1::/64"; }
else
  lan=10.200.0. lan_suffix=/24 pods=10.244.0.0/16 services=10.96.0.0/16 anywhere=0.0.0.0/0
  pod_subnet() { echo "10.244.$1.0/24"; }
fi
hub_address=${lan}1

fail() {
  echo "lab.sh: $*" >&2
  exit 1
}

# await SECONDS COMMAND...
await() {
  local deadline=$((SECONDS + $1))
  until "${@:2}" > /dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for: ${*:2}; see $run/log"
    sleep 1
  done
}

# on HOST COMMAND...: runs a command in the network namespace of the hub or of a machine.
on() { nsenter --net="/run/netns/synod-lab-$1" "${@:2}"; }
hub() { on hub "$@"; }

# start_daemon NAME HOST COMMAND...
start_daemon() {
  SYNOD_LAB_DAEMON=$run/$1 setsid nsenter --net="/run/netns/synod-lab-$2" "${@:3}" \
    >> "$run/log/$1.log" 2>&1 < /dev/null &
  echo $! > "$run/pid/$1"
}

daemon() { start_daemon "$1" hub "${@:2}"; }

# Kills a daemon's process group, unless its process ID has been reused.
stop_daemon() {
  local pid
  pid=$(cat "$run/pid/$1")
  if grep -qzxF "SYNOD_LAB_DAEMON=$run/$1" "/proc/$pid/environ" 2> /dev/null; then
    kill -KILL -- "-$pid"
  fi
  rm "$run/pid/$1"
}

install() {
  "$root/deploy/packages.sh" kubernetes
  "$root/tests/kubernetes/install.sh" cluster
  "$root/tests/kubernetes/install.sh" helm
  printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "%s"\n' \
    "$SYNOD_LAB_DIR/containers/graph" "$SYNOD_LAB_DIR/containers/run" > "$CONTAINERS_STORAGE_CONF"
  image pause /usr/bin/catatonit -P
}

# image NAME PROGRAM [ARGUMENT...]: builds the image NAME:1, which runs a statically linked program.
image() {
  local archive=$SYNOD_LAB_DIR/images/$1.tar
  mkdir -p "${archive%/*}"
  rm -f "$archive"
  # shellcheck disable=SC2016
  unshare --mount bash -ec '
    container=$(buildah from scratch)
    buildah add -q "$container" "$2" /program > /dev/null
    buildah config --cmd "/program ${*:3}" --user 65535:65535 "$container"
    buildah commit -q --rm "$container" "docker-archive:$0:$1:1" > /dev/null' "$archive" "$@"
}

start_control_plane() {
  local pki=$run/pki
  cat > "$run/kubeadm.yaml" << END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: "$hub_address" }
nodeRegistration: { name: hub, criSocket: "unix:///none.sock" }
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
certificatesDir: $pki
encryptionAlgorithm: ECDSA-P256
networking: { serviceSubnet: "$services" }
END
  hub kubeadm init phase certs all --config "$run/kubeadm.yaml" > "$run/log/kubeadm.log" 2>&1
  (umask 077 && kubeconfig admin system:masters > "$KUBECONFIG")
  start_daemon store hub "${SYNOD_BIN_DIR:-$root/build/release/bin}/synod-node" \
    --data-dir="$run/store" --listen-client-urls=http://127.0.0.1:2379 \
    --watch-progress-notify-interval=5s
  await 60 hub curl -sf http://127.0.0.1:2379/health
  start_daemon apiserver hub kube-apiserver --etcd-servers=http://127.0.0.1:2379 \
    --advertise-address="$hub_address" --service-cluster-ip-range="$services" \
    --authorization-mode=Node,RBAC --client-ca-file="$pki/ca.crt" \
    --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" \
    --kubelet-client-certificate="$pki/apiserver-kubelet-client.crt" \
    --kubelet-client-key="$pki/apiserver-kubelet-client.key" \
    --kubelet-preferred-address-types=InternalIP \
    --service-account-issuer=https://kubernetes.default.svc \
    --service-account-key-file="$pki/sa.pub" --service-account-signing-key-file="$pki/sa.key"
  await 180 hub kubectl get --raw /readyz
  start_daemon controller-manager hub kube-controller-manager --kubeconfig="$KUBECONFIG" \
    --secure-port=0 --leader-elect=false --service-account-private-key-file="$pki/sa.key" \
    --root-ca-file="$pki/ca.crt" --flex-volume-plugin-dir="$run/flex" \
    --kube-api-qps=100 --kube-api-burst=200
  start_daemon scheduler hub kube-scheduler --kubeconfig="$KUBECONFIG" --secure-port=0 \
    --leader-elect=false
  hub kubectl create clusterrolebinding kubelet-api --clusterrole=system:kubelet-api-admin \
    --user=kube-apiserver-kubelet-client > /dev/null
}

# kubeconfig USER GROUP
kubeconfig() {
  hub kubeadm kubeconfig user --config "$run/kubeadm.yaml" --client-name "$1" --org "$2"
}

start_dns() {
  # Records are cached for 30 s, as in many production clusters.
  cat > "$run/Corefile" << END
.:53 {
  bind $hub_address
  errors
  kubernetes cluster.local in-addr.arpa ip6.arpa {
    kubeconfig $KUBECONFIG admin@kubernetes
    ttl 30
  }
  cache 30
}
END
  start_daemon coredns hub coredns -conf "$run/Corefile"
}

# create_volume MACHINE-DISK: offers an empty local volume.
create_volume() {
  rm -rf "${run:?}/volumes/$1"
  mkdir -p "$run/volumes/$1"
  hub kubectl create -f - > /dev/null << END
apiVersion: v1
kind: PersistentVolume
metadata:
  name: $1
  annotations: { pv.kubernetes.io/provisioned-by: synod-lab }
spec:
  capacity: { storage: 100Gi }
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Delete
  storageClassName: local
  local: { path: $run/volumes/$1 }
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [${1%-*}] }]
END
}

# Does the work of a local volume provisioner: replaces each released volume with an empty one.
recycle_volumes() {
  local name state
  local columns=:.metadata.name,:.status.phase,:.spec.persistentVolumeReclaimPolicy
  while true; do # The API server ends a watch after some time.
    kubectl get pv --watch --no-headers -o "custom-columns=$columns" | while read -r name state; do
      [[ $state == Released*Delete ]] || continue
      # The event may describe an earlier volume with the same name.
      [ "$(kubectl get pv "$name" -o 'jsonpath={.status.phase}')" = Released ] || continue
      kubectl delete pv "$name"
      create_volume "$name"
    done || sleep 1
  done
}

up() {
  local machines=${1:-3} i disk
  [[ $machines =~ ^[1-9]$ ]] || fail "the number of machines must be from 1 to 9"
  [ -d /sys/fs/cgroup/memory ] || fail "cgroup v1 is required"
  [ -d /proc/sys/net/bridge ] || fail "run: modprobe br_netfilter"
  [ ! -e /run/netns/synod-lab-hub ] || fail "a lab is already running; run: lab.sh down"
  mkdir -p "$run"/{log,pid}
  echo "$ip_version" > "$run/ip-version"
  ip netns add synod-lab-hub
  hub ip -batch - << END
link set lo up
link add lan address 02:00:00:00:00:01 type bridge
address add $hub_address$lan_suffix dev lan
link set lan up
END
  start_control_plane
  start_dns
  hub kubectl create -f - > /dev/null << END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
  start_daemon volumes hub "$self" recycle-volumes
  for ((i = 1; i <= machines; i++)); do
    configure_machine "m$i"
    power_on "m$i"
    for disk in {1..6}; do create_volume "m$i-disk$disk"; done
  done
  for ((i = 1; i <= machines; i++)); do
    await 180 hub kubectl wait --for=condition=Ready "node/m$i" --timeout=5s
  done
  echo "Kubernetes is running on $machines machine(s) with IPv$ip_version"
}

configure_machine() {
  local dir=$run/$1
  mkdir -p "$dir"/{cni,lib,log}
  kubeconfig "system:node:$1" system:nodes > "$dir/kubelet.conf"
  cat > "$dir/cni/10.conflist" << END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "$(pod_subnet "${1#m}")",
            "routes": [{ "dst": "$anywhere" }] } }] }
END
  cat > "$dir/containerd.toml" << END
version = 2
[plugins."io.containerd.internal.v1.opt"]
  path = "/var/lib/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "pause:1"
  restrict_oom_score_adj = true # Lowering the score would require CAP_SYS_RESOURCE.
  disable_apparmor = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$dir/cni"
END
  cat > "$dir/kubelet.yaml" << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { x509: { clientCAFile: $run/pki/ca.crt } }
cgroupDriver: cgroupfs
clusterDNS: ["$hub_address"]
clusterDomain: cluster.local
resolvConf: ""
oomScoreAdj: 0
maxOpenFiles: 20000
failSwapOn: false
volumePluginDir: /var/lib/kubelet/flex
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 100Mi }
END
}

power_on() {
  local name=$1 number=${1#m} other
  ip netns add "synod-lab-$name"
  hub ip "-$ip_version" -batch - << END
link add $name type veth peer name eth0 netns synod-lab-$name
link set $name master lan up
route replace $(pod_subnet "$number") via ${lan}1$number
END
  on "$name" sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
  {
    echo "link set lo up"
    echo "address add ${lan}1$number$lan_suffix dev eth0"
    echo "link set eth0 address 02:00:00:00:00:1$number up"
    echo "route add $anywhere via $hub_address"
    for other in {1..9}; do
      [ "$other" = "$number" ] || echo "route add $(pod_subnet "$other") via ${lan}1$other"
    done
  } | on "$name" ip "-$ip_version" -batch -
  start_daemon "$name" "$name" "$self" enter-machine "$name"
}

# The link is removed first. Otherwise the kernel would reset the machine's connections, and their
# other ends would learn of the failure at once.
power_off() {
  hub ip link delete "$1"
  stop_daemon "$1"
  ip netns delete "synod-lab-$1"
}

# Moves this process into the machine's cgroups and namespaces. Killing it kills the whole machine.
enter_machine() {
  local controller parent cgroup file
  for controller in "${controllers[@]}"; do
    parent=/sys/fs/cgroup/$controller$(awk -F: -v name="$controller" \
      '$2 ~ "(^|[,=])" name "(,|$)" { print $3 }' /proc/self/cgroup)
    cgroup=$parent/synod-lab-$1
    mkdir -p "$cgroup"
    echo "$cgroup" >> "$run/cgroups"
    if [ "$controller" = cpuset ]; then
      for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" > "$cgroup/$file"; done
    fi
    echo $$ > "$cgroup/cgroup.procs"
  done
  exec unshare --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc \
    catatonit -- "$self" run-machine "$1"
}

run_machine() {
  local dir=$run/$1 address=${lan}1${1#m} controller setting archive
  hostname "$1"
  mount -t sysfs sysfs /sys
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for controller in "${controllers[@]}"; do
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "${controller/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$controller"
  done
  mount -t tmpfs tmpfs /run
  mount --bind "$dir/lib" /var/lib
  mount --bind "$dir/log" /var/log
  # The kubelet would change these settings for the whole host, so it gets private files instead.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" > "/run/${setting//\//_}"
    mount --bind "/run/${setting//\//_}" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /
  containerd --config "$dir/containerd.toml" >> /var/log/containerd.log 2>&1 &
  await 60 ctr version
  for archive in "$SYNOD_LAB_DIR"/images/*.tar; do ctr -n k8s.io images import "$archive"; done
  kube-proxy --kubeconfig="$KUBECONFIG" --cluster-cidr="$pods" --bind-address="$address" \
    --conntrack-max-per-core=0 --oom-score-adj=0 >> /var/log/kube-proxy.log 2>&1 &
  kubelet --config="$dir/kubelet.yaml" --kubeconfig="$dir/kubelet.conf" --node-ip="$address" \
    >> /var/log/kubelet.log 2>&1
}

down() {
  local path
  shopt -s nullglob
  for path in "$run"/pid/*; do stop_daemon "${path##*/}"; done
  # A cgroup can be removed only after its last process has exited.
  [ ! -e "$run/cgroups" ] || while read -r path; do
    [ ! -d "$path" ] || await 60 find "$path" -depth -type d -delete
  done < "$run/cgroups"
  if [ -d "$run" ]; then
    for path in /run/netns/synod-lab-*; do ip netns delete "${path##*/}"; done
  fi
  rm -rf --one-file-system "$run"
}

[ "$(id -u)" = 0 ] || fail "must be run as root"
case ${1:-} in
  install | image | up | power-off | power-on | hub | on | daemon | down) "${1//-/_}" "${@:2}" ;;
  enter-machine | run-machine | recycle-volumes) "${1//-/_}" "${@:2}" ;; # Started by this script.
  *) sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "$self" >&2 && exit 1 ;;
esac
