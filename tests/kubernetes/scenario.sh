#!/bin/bash
# Operates Synod on a real Kubernetes (lab.sh) with the commands in docs/operating/kubernetes.md.
# Meanwhile, etcd clients in a pod write, watch and hold leases (tests/clients/go/availability).
# Requires root, Go, micromamba and a release build.
#
#   tests/kubernetes/scenario.sh           runs all steps, and removes the lab even if one fails
#   tests/kubernetes/scenario.sh STEP...   runs these steps and leaves the lab running
#   tests/kubernetes/scenario.sh --list    prints the steps in order
#
# To test only sharding, run the steps: build up install shards shard-backup down
# To test only continuous backup: build up install archive down
# To test only examples/shop: build-shop up-ipv6 shop down
#
# lab.sh describes the environment variables. SYNOD_LAB_DIR/diagnostics receives the logs of a step
# that fails.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export SYNOD_LAB_DIR=${SYNOD_LAB_DIR:-$PWD/build/kubernetes}
export SYNOD_BIN_DIR=${SYNOD_BIN_DIR:-$PWD/build/release/bin}
source tests/kubernetes/functions.sh
source tests/kubernetes/rendered.sh
source tests/kubernetes/shards.sh
source tests/kubernetes/shop.sh

steps=(
  build build-shop
  # Three machines, mutual TLS, and authentication by certificate.
  up install delete-leader lose-volume scale read-replicas rotate-certificates upgrade backup
  power-cut lose-quorum recover restore archive down
  # The same installation with a shard.
  up install shards shard-backup down
  # No Helm release, and a bucket.
  up rendered rendered-restore down
  # One machine, IPv6 only, no TLS, and authentication by password.
  up-ipv6 shop development manifests down
)

step_build() {
  local release
  release=$(sed -n 's/^appVersion: //p' deploy/helm/synod/Chart.yaml)
  [ -x "$SYNOD_BIN_DIR/synod-node" ] ||
    fail "run: deploy/build.sh release programs"
  lab install
  tests/clients/install.sh python
  CGO_ENABLED=0 go -C tests/clients/go build -o "$SYNOD_LAB_DIR/availability" ./availability
  lab image availability "$SYNOD_LAB_DIR/availability"
  build_image "$release"
  build_image next # The upgrade goes to a second image with the same programs.
}

with_image_storage() { CONTAINERS_STORAGE_CONF=$SYNOD_LAB_DIR/storage.conf unshare --mount "$@"; }

build_image() {
  with_image_storage deploy/docker/build.sh --tool buildah --programs "$SYNOD_BIN_DIR" \
    --tag "synod:$1" --archive "$SYNOD_LAB_DIR/images/synod-$1.tar" -- --isolation chroot --quiet
}

step_up() { lab up 3; }
step_up_ipv6() { SYNOD_LAB_IP=6 lab up 1; }
step_down() { lab down; }

step_install() {
  guide "Install" 1 2
  expect_members 3 0
  guide "Admit clients" 1
  guide "Enable authentication" 2
  kubectl exec deploy/synod-balancer -- synodctl lb status
  start_clients tls
}

# The pods are deleted in quick succession, so that each new pod needs a peer whose own pod was
# replaced within the lifetime of a DNS record.
step_delete_leader() {
  local pod created started ready
  for _ in 1 2 3; do
    pod=$(leader)
    kubectl delete pod "$pod"
    await 120 is_ready "$pod"
    read -r created started ready < <(kubectl get pod "$pod" -o json | jq -r '[
      .metadata.creationTimestamp, .status.containerStatuses[0].state.running.startedAt,
      (.status.conditions[] | select(.type == "Ready").lastTransitionTime)] | map(fromdate) | @tsv')
    echo "$pod was ready $((ready - started)) s after it started" \
      "and $((ready - created)) s after it was created"
    [ $((ready - started)) -le 5 ] || fail "$pod needed more than 5 s to become ready"
  done
  expect_members 3 0
  check_clients
}

replace_volume() {
  local old_id
  old_id=$(member_id synod-node-1)
  guide "Replace a lost volume" 1
  await 180 is_ready synod-node-1
  [ "$(member_id synod-node-1)" != "$old_id" ] || fail "synod-node-1 was not replaced"
  expect_members 3 0
}

step_lose_volume() {
  replace_volume
  check_clients
}

step_scale() {
  local before
  before=$(running_containers)
  for _ in 1 2; do # The second round uses the claims of the removed members.
    guide "Change the members" 1
    expect_members 5 0
    move_leader synod-node-4
    set_values nodes.replicas=3
    expect_members 3 0
    await 120 has_unused_claims synod-node-3 synod-node-4
  done
  [ "$(find "$SYNOD_LAB_DIR/run/volumes" -path '*/removed-*/log/identity' | wc -l)" -ge 2 ] ||
    fail "the data of the removed members is gone"
  expect_no_restart "$before"
  check_clients
}

step_read_replicas() {
  local before
  before=$(running_containers)
  set_values readReplicas.replicas=2
  expect_members 3 2
  set_values readReplicas.replicas=1
  expect_members 3 1
  await 120 has_unused_claims synod-node-3 synod-node-4 synod-replica-1
  kubectl delete pvc data-synod-{node-3,node-4,replica-1}
  expect_no_restart "$before"
  check_clients
}

# serves_certificate POD PORT ROLE: the pod presents the certificate that is now in the Secret.
serves_certificate() {
  local address expected
  address=$(kubectl get pod "$1" -o 'jsonpath={.status.podIP}')
  expected=$(kubectl get secret "synod-$3-tls" -o 'jsonpath={.data.tls\.crt}' | base64 -d)
  [[ $(lab hub openssl s_client -connect "$address:$2" < /dev/null 2>&1) == *"$expected"* ]]
}

step_rotate_certificates() {
  local before pod
  before=$(running_containers)
  lab hub env HOME="$guide_home" \
    deploy/helm/create-secrets.sh "$guide_home/synod-ca" synod synod app
  for pod in $(pods node,replica); do
    await 180 serves_certificate "$pod" 2379 node
    await 180 serves_certificate "$pod" 2380 peer
  done
  for pod in $(pods balancer); do await 180 serves_certificate "$pod" 2379 balancer; done
  echo "all pods serve the new certificates"
  expect_no_restart "$before"
  check_clients
}

step_upgrade() {
  guide "Upgrade" 1
  await 60 all_pods_run synod:next
  expect_members 3 1
  check_clients
  helm rollback synod --wait
  await 60 all_pods_run "synod:$(sed -n 's/^appVersion: //p' deploy/helm/synod/Chart.yaml)"
  expect_members 3 1
  # A rollback must also remove the members that the older revision does not have.
  set_values readReplicas.replicas=2
  helm rollback synod --wait
  expect_members 3 1
  check_clients
}

backup_files() { find "$SYNOD_LAB_DIR/run/volumes" -name 'synod-*.db' | sort; }
has_one_backup_other_than() { [ "$(backup_files | wc -l)" = 1 ] && [ "$(backup_files)" != "$1" ]; }

step_backup() {
  local first
  synodctl put app/in-backup yes
  guide "Schedule backups" 1
  first=$(backup_files)
  [ -n "$first" ] || fail "no backup was taken"
  set_values 'backup.schedule=* * * * *,backup.keep=1'
  await 180 has_one_backup_other_than "$first"
  set_values backup.schedule=@yearly
  synodctl put app/in-backup no
  echo "the CronJob has replaced ${first##*/}"
  lab hub "$SYNOD_BIN_DIR/synodctl" snapshot status "$(backup_files)"
  check_clients
}

step_power_cut() {
  local machine start
  machine=$(machines balancer | grep -vxF "$(machines client)" | sed -n 1p)
  move_leader "$(pods node --field-selector "spec.nodeName=$machine" | sed -n 1p)"
  check_clients
  echo "cutting the power of $machine, which runs the leader $(leader) and a balancer"
  start=$SECONDS
  lab power-off "$machine"
  await 120 has_one_endpoint
  echo "Kubernetes removed the balancer from the Service after $((SECONDS - start)) s"
  # Lets the clients whose connection attempts went to the dead balancer try again.
  sleep 25
  check_clients outage | tee "$SYNOD_LAB_DIR/run/outage"
  awk '$1 == "recommended" { exit ($0 ~ />/ || $(NF - 1) > 15) }' "$SYNOD_LAB_DIR/run/outage" ||
    fail "a client with the recommended settings had no service for more than 15 s"
  lab power-on "$machine"
  expect_members 3 1
  check_clients outage > /dev/null
  kubectl delete pod client
}

has_one_endpoint() {
  kubectl get endpointslices -l kubernetes.io/service-name=synod -o json |
    jq -e '[.items[].endpoints[] | select(.conditions.ready)] | length == 1'
}

# A bad flag reaches one voter, and a rollback repairs it. Then it reaches every voter.
step_lose_quorum() {
  set_bad_flag
  await 120 has_crashing_voters 1
  guide "Upgrade" 2
  expect_members 3 1
  set_bad_flag
  kubectl delete pod synod-node-0 synod-node-1 synod-node-2
  await 120 has_crashing_voters 3
  guide "Upgrade" 3
  expect_members 3 1
}

set_bad_flag() {
  helm upgrade synod deploy/helm/synod --reset-then-reuse-values \
    --set 'nodes.extraArgs={--no-such-flag}' > /dev/null
}

has_crashing_voters() {
  [ "$(pod_column 'status.containerStatuses[0].state.waiting.reason' node |
    grep -c CrashLoopBackOff)" = "$1" ]
}

step_recover() {
  synodctl put app/last-write yes
  # A read from the survivor waits until the survivor has the write.
  kubectl exec synod-node-2 -- synodctl --endpoints=synod-node-2.synod.svc:2379 \
    --user="root:$ROOT_PASSWORD" get app/last-write > /dev/null
  kubectl delete pvc data-synod-node-0 data-synod-node-1 --wait=false
  kubectl delete pod synod-node-0 synod-node-1
  guide "Recover from a lost majority" 1
  expect_members 3 1
  expect_value app/last-write yes
  ! helm history synod --output=json | jq -e 'any(.revision == 1)' > /dev/null ||
    fail "a rollback could force a new cluster again"
}

step_restore() {
  local BACKUP
  # The recovered cluster has taken a backup of its own.
  BACKUP=$(basename "$(backup_files | sort | sed -n 1p)")
  guide "Uninstall" 1
  # A new backup would replace the one to restore.
  helm install synod deploy/helm/synod -f "$guide_home/synod-values.yaml" --wait \
    --set backup.enabled=false > /dev/null
  expect_members 3 1
  expect_value app/in-backup no
  guide "Uninstall" 1 2
  BACKUP=$BACKUP guide "Restore a backup" 1
  expect_members 3 1
  expect_value app/in-backup yes
}

is_archived() {
  kubectl exec deploy/synod-backup-agent -- synodctl backup list /var/backups/synod/archive -w json |
    jq -e "any(.clusters[].windows[]; .last_revision >= $1)"
}

step_archive() {
  local revision newest
  local -x PATH=$SYNOD_BIN_DIR:$PATH
  kubectl delete pod client --ignore-not-found
  set_values readReplicas.replicas=0
  guide "Back up continuously" 1
  revision=$(synodctl put app/in-archive yes -w json | jq -er .header.revision)
  kubectl delete pod -l app.kubernetes.io/component=backup-agent
  newest=$(synodctl put app/in-archive no -w json | jq -er .header.revision)
  await 120 is_archived "$newest"
  guide "Uninstall" 1 2
  REVISION=$revision guide "Restore a backup" 2
  expect_members 3 0
  expect_value app/in-archive yes
  await 120 is_archived "$(synodctl put app/restored yes -w json | jq -er .header.revision)"
}

step_development() {
  guide "Install" 1 3
  guide "Enable authentication" 1 2
  start_clients password
  ! helm template synod deploy/helm/synod --set tls.enabled=true |
    kubectl apply --dry-run=server -f - &> /dev/null || fail "tls.enabled can be changed"
  set_values nodes.replicas=3,backup.enabled=true,balancer.autoscaling.enabled=true
  expect_members 3 0
  set_values nodes.replicas=1
  expect_members 1 0
  [ -n "$(backup_files)" ] || fail "no backup was taken"
  check_clients
  kubectl delete pod client
  guide "Uninstall" 1 2
}

has_policy() { balancer_state "$1" | jq -e ".policy == \"$2\""; }

step_manifests() {
  local before pod
  kubectl apply -k deploy/kubernetes
  expect_members 3 0
  before=$(running_containers)
  kubectl patch configmap synod-balancer \
    --patch '{"data": {"balancer.json": "{\"policy\": \"round_robin\"}"}}'
  for pod in $(pods balancer); do await 180 has_policy "$pod" round_robin; done
  expect_no_restart "$before"
  synodctl put greeting hello
  replace_volume
  for _ in 1 2; do # The second round uses the volumes of the removed members.
    kubectl scale statefulset synod-node --replicas=5
    expect_members 5 0
    guide "Use the plain manifests" 1
    expect_members 3 0
  done
  # Stopping all pods must not lose the data.
  kubectl scale statefulset synod-node --replicas=0
  kubectl wait --for=delete pods -l app.kubernetes.io/component=node --timeout=120s
  kubectl scale statefulset synod-node --replicas=3
  expect_members 3 0
  expect_value greeting hello
}

on_exit() {
  local status=$?
  if [ $status != 0 ]; then
    save_diagnostics
    echo "scenario.sh: step $step failed; see $SYNOD_LAB_DIR/diagnostics" >&2
  fi
  [ "$remove_lab" = false ] || lab down
}

[ "${1:-}" != --list ] || exec printf '%s\n' "${steps[@]}"
for step in "$@"; do
  [[ " ${steps[*]} " == *" $step "* ]] || fail "unknown step $step; the steps are: ${steps[*]}"
done
remove_lab=false
if [ $# = 0 ]; then
  [ ! -e "$SYNOD_LAB_DIR/run" ] || fail "a lab exists; remove it with: scenario.sh down"
  remove_lab=true
  set -- "${steps[@]}"
fi
trap on_exit EXIT
for step in "$@"; do
  echo "== $step (at $SECONDS s)"
  "step_${step//-/_}"
done
if [ $remove_lab = true ] &&
  [ ${#guide_blocks_run[@]} != "$(grep -c '^```console' docs/operating/kubernetes.md)" ]; then
  fail "docs/operating/kubernetes.md has commands that no step runs"
fi
echo "== passed in $SECONDS s"
