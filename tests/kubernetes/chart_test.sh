#!/bin/bash
# Checks the Helm chart without a cluster: lints it, renders its variants, and compares the plain
# manifests with its output. Skipped if neither Helm nor micromamba is installed.
#
#   tests/kubernetes/chart_test.sh [PROGRAM_DIRECTORY]
#
# With PROGRAM_DIRECTORY, it also checks the chart's version and flags against the programs.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
programs=${1:-}
chart=deploy/helm/synod
command -v helm > /dev/null || tests/kubernetes/install.sh helm
export PATH=$PATH:${SYNOD_LAB_DIR:-$PWD/build/kubernetes}/helm/bin KUBECONFIG=/dev/null
PATH+=:$PWD/build/third_party/usr/bin
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() {
  echo "chart_test.sh: line ${BASH_LINENO[-2]}: $*" >&2
  exit 1
}

# render VALUES [TEMPLATE...]: VALUES has the syntax of --set.
render() {
  local template arguments=()
  for template in "${@:2}"; do arguments+=(--show-only "templates/$template.yaml"); done
  helm template synod $chart --namespace synod --kube-version 1.34.0 --set "$1" "${arguments[@]}"
}

# expect VALUES TEMPLATE COUNT TEXT [COUNT TEXT...]: COUNT lines of the output contain TEXT.
expect() {
  local output count
  output=$(render "$1" "$2")
  shift 2
  while [ $# -gt 0 ]; do
    count=$(grep -cF -e "$2" <<< "$output" || true)
    [ "$count" = "$1" ] || fail "found \"$2\" $count times instead of $1 times in:"$'\n'"$output"
    shift 2
  done
}

# expect_rejected VALUES TEXT: rendering fails with an error that contains TEXT.
expect_rejected() {
  ! render "$1" > /dev/null 2> "$work/error" || fail "$1 was accepted"
  grep -qF -e "$2" "$work/error" || fail "the error for $1 lacks \"$2\": $(cat "$work/error")"
}

# expect_claims_kept VALUES: no claim is a hook, which a sync may delete, and none can be pruned.
expect_claims_kept() {
  render "$1" | awk -v RS='\n---\n' '/kind: PersistentVolumeClaim/ &&
    (/\/hook/ || !/resource-policy: keep/ || !/Prune=false,Delete=false/)' > "$work/claims"
  [ ! -s "$work/claims" ] || fail "a sync can delete these claims:"$'\n'"$(cat "$work/claims")"
}

# balancer_file VALUES: prints the balancers' configuration file.
balancer_file() { render "$1" balancer | sed -n '/^  balancer.json:/,/^---/s/^    //p'; }

# expect_valid_flags VALUES TEMPLATE PROGRAM: the program accepts the flags that a pod would get.
expect_valid_flags() {
  local seeds flags
  seeds=$(render "$1" seeds)
  mkdir -p "$work/config"
  balancer_file "$1" > "$work/config/balancer.json"
  mapfile -t flags < <(render "$1" "$2" | sed -nE 's/^ *- "?(--[^"]*)"?$/\1/p' | sed "
    s|\$(POD_NAME)|synod-$2-0|; s|\$(POD_NAMESPACE)|synod|g; s|=/etc/synod|=$work|
    s|\$(POD_UID)|0f8fad5b-d9cb-469f-a165-70867728950e|
    s|\$(INITIAL_CLUSTER)|$(sed -n 's/^  initial-cluster: //p' <<< "$seeds")|")
  [ ${#flags[@]} -gt 0 ] || fail "found no flags"
  "$programs/$3" "${flags[@]}" --check-config > "$work/error" 2>&1 || fail "$(cat "$work/error")"
}

# expect_valid_command VALUES TEMPLATE COMMAND...: synodctl accepts the container's arguments.
# The invalid endpoint stops it right after it has parsed them.
expect_valid_command() {
  local arguments output
  mapfile -t arguments < <(render "$1" "$2" | sed -nE "s/\"//g
    /command: .synodctl, $3/,/(env|volumeMounts):/s/^ *- //p")
  output=$("$programs/synodctl" --endpoints=parsed "${@:3}" "${arguments[@]}" 2>&1 || true)
  [[ $output = *parsed* ]] || fail "$output"
}

everything=tls.enabled=true,tls.certManager.enabled=true,backup.enabled=true,nodes.replicas=5
everything+=,nodes.onePerMachine=true,readReplicas.replicas=2,balancer.autoscaling.enabled=true
everything+=,nodes.leaderPriorities[0]=2,nodes.leaderPriorities[1]=0
everything+=,auth.adminSecret=a,auth.balancerSecret=b,image.pullSecrets[0]=c
everything+=,nodes.nodeSelector.d=e,jobs.tolerations[0].key=f
everything+=,networkPolicy.clients[0].ipBlock.cidr=::/0
everything+=,monitoring.podMonitor.enabled=true,monitoring.rules.enabled=true
everything+=,monitoring.dashboard.enabled=true
shards='shards[0].name=s1,shards[1].name=s2,shards[1].replicas=1,shards[1].storage.size=7Gi'
routing=balancer.pools.a.backends=etcd:///a,balancer.routes[0].pool=a,balancer.policy=weighted
routing+=,balancer.routes[0].name[0].service=A,balancer.weights.synod-node-0=1000
stored=balancer.storedRoutes=true
stored+=,balancer.tlsProfiles.mesh.backend-trusted-ca-file=/etc/synod/tls/ca.crt
helm lint --quiet --strict --kube-version 1.34.0 $chart
helm lint --quiet --strict --kube-version 1.34.0 $chart \
  --set "$everything,$shards,$routing,fullnameOverride=synod"

deploy/helm/render-manifests.sh | diff deploy/kubernetes/synod.yaml - ||
  fail "run: deploy/helm/render-manifests.sh > deploy/kubernetes/synod.yaml"

if [ -n "$programs" ]; then
  release=$("$programs/synod-node" --version | grep -oE '[0-9]+(\.[0-9]+){2}' | sed -n 1p)
  [ "$(grep -cxE "(version|appVersion): $release" $chart/Chart.yaml)" = 2 ] ||
    fail "the versions in Chart.yaml must be $release"
  grep -qF "synod:$release}" deploy/docker/compose.yaml || fail "compose.yaml must use $release"
  deploy/local/certificates.sh "$work/tls" tls
  deploy/local/certificates.sh "$work/peer-tls" tls
  for values in nodes.replicas=1,readReplicas.replicas=1 "$everything,$routing"; do
    expect_valid_flags "$values" node synod-node
    expect_valid_flags "$values" replica synod-node
    expect_valid_flags "$values" balancer synod-balancer
  done
  expect_valid_flags "$everything,$stored" balancer synod-balancer
fi

expect "$everything" node 1 --leader-priority=synod-node-0=2,synod-node-1=0

# The routing is in a file that no flag overrides, and the reconciler validates it.
balancer_file "$routing" | jq -e '. == {
  policy: "weighted", weights: "synod-node-0=1000", pools: {a: {backends: "etcd:///a"}},
  routes: [{name: [{service: "A"}], pool: "a"}]}' > /dev/null || fail "$(balancer_file "$routing")"
expect "$routing,balancer.secrets[0]=b" balancer 1 --watch-config-file 0 --policy 0 --weights \
  0 --pools 0 --routes 1 /etc/synod/secrets/b 0 subPath
expect "$routing,$shards" reconciler 1 --check-config 0 --config-file 1 '--routes=[{' \
  1 '--pools={\"a\":{\"backends\":\"etcd:///a\"}}' 1 --weights=synod-node-0=1000
expect_rejected balancer.weights.synod-node-3=1 "the members are synod-node-0, synod-node-1"
expect "$stored" balancer 1 --stored-routes 1 '"tls-profiles"'
# Settings that cannot be in the file become flags.
# shellcheck disable=SC2016 # Kubernetes expands the variable.
expect "$routing"',balancer.pools.a.zone=$(ZONE)' balancer 1 --pools 0 '"pools"' 0 --routes
expect "$routing,balancer.extraArgs={--config-file=/a}" balancer 1 --config-file 1 --pools \
  1 --policy=weighted

recipient=synod-public-$(printf '%072d' 0)
[ -z "$programs" ] || recipient=$("$programs/synodctl" backup keygen "$work/backup.key" 2> /dev/null)
agent="backupAgent.enabled=true,backup.recipients={$recipient}"
s3=$(printf 'backupAgent.s3.%s,' url=s3://a/b endpoint=https://c region=d virtualHost=true \
  credentialsSecret=e caSecret=f)'backupAgent.extraEnv[0].name=HTTPS_PROXY'
from_archive=nodes.replicas=1,restore.source=/var/backups/synod/archive,restore.identitySecret=g
from_file=nodes.replicas=1,restore.source=/var/backups/synod/snapshots/a.db
helm lint --quiet --strict --kube-version 1.34.0 $chart --set "$everything,$agent,$s3,$from_archive"
expect_claims_kept "$everything,$agent,$shards"
expect_claims_kept "$everything,$agent,$from_archive"
expect "$from_archive,$shards" shards 0 initContainers
expect "$from_archive,readReplicas.replicas=1" replica 0 initContainers
expect "$from_archive,$agent" backup-agent 1 podAffinity
expect "$from_file,backup.enabled=true" backup 2 podAffinity
expect "$agent,$shards" backup-agent 1 "kind: Deployment" 2 synod-archive 1 "resource-policy: keep" \
  1 "--recipient=$recipient" 0 AWS_
expect "$agent,backupAgent.existingClaim=mine" backup-agent 1 'claimName: "mine"' 1 "kind: "
expect "$everything,$agent,$s3,$from_archive" backup-agent 0 VolumeClaim 4 --s3- 0 identity \
  1 'secretName: "synod-admin-tls"' 1 SYNODCTL_PASSWORD 1 'name: "e", key: AWS_SECRET_ACCESS_KEY'
expect "$everything,$agent" backup 2 "--recipient=$recipient"
expect "$everything,$agent" monitoring 1 "port: http-backup" 1 "replacement: synod-backup-agent"
expect "$agent" network-policy 4 "kind: NetworkPolicy" 1 "port: http-backup"
expect "$from_archive,restore.revision=3000000001" node 1 --rev=3000000001 1 --if-empty \
  1 'claimName: "synod-archive"' 1 --identity= 1 'secretName: "g"'
expect "$from_file" node 1 'claimName: "synod-backup"' 0 --bump-revision
expect "$from_file,restore.bumpRevision=0" node 1 --bump-revision=0
expect restore.source=s3://a/b node 1 initContainers 0 volumes: 2 --initial-cluster-token=synod
expect "$agent,backupAgent.s3.url=s3://a,backupAgent.s3.sse=AES256" backup-agent 0 AWS_ 0 volumes: \
  1 --s3-sse=AES256 0 --retention
expect_rejected "backup.recipients={${recipient/public/secret}}" recipients
expect_rejected "$agent,backupAgent.s3.endpoint=https://a" "requires a url"
expect_rejected restore.time=10m time # Each voter would restore another state.
if [ -n "$programs" ]; then
  expect_valid_command "$agent,$s3" backup-agent backup run
  expect_valid_command "$from_archive,$s3,restore.time=2026-03-01T14:05:00Z" node restore
  expect_valid_command "$from_archive,restore.revision=1,restore.clusterUuid=$(
    cat /proc/sys/kernel/random/uuid)" node restore
fi

expect_rejected balancer.pools.a.policy=random backends
expect_rejected nodes.replicas=0 replicas
expect_rejected nodes.replicas=4 replicas
expect_rejected nodes.replicas=null replicas
expect_rejected nodes.replica=3 replica
expect_rejected readReplicas.replicas=17 replicas
expect_rejected balancer.policy=fastest policy
expect_rejected balancer.autoscaling.enabled=true,balancer.autoscaling.minReplicas=7 maxReplicas
expect_rejected tls.enabled=yes enabled
expect_rejected tls.certManager.enabled=true "requires tls.enabled"
expect_rejected backup.keep=0 keep
expect_rejected backup.schedule=hourly schedule
expect_rejected "$from_file,nodes.replicas=3" "only one machine"
expect_rejected 'ipFamilies={ipv6}' ipFamilies
expect_rejected monitoring.podMonitor.nodeJob=etcd nodeJob
expect_rejected "$everything,monitoring.rules.disabled={SynodTypo}" "unknown alerts: SynodTypo"
expect_rejected "$everything,networkPolicy.monitoring=null" "admit Prometheus"

# A change to a pod template would restart the pods.
pod_templates() { render "$1" node replica balancer | sed -n '/^  template:/,/^---/p'; }
diff <(pod_templates nodes.replicas=3,readReplicas.replicas=1) \
  <(pod_templates nodes.replicas=7,readReplicas.replicas=3,balancer.replicas=5) ||
  fail "the pod templates depend on the number of replicas"
diff <(pod_templates "$everything") <(pod_templates "$everything,$shards") ||
  fail "the pod templates depend on the shards"
diff <(pod_templates "$everything") <(pod_templates "$everything,$routing") ||
  fail "the pod templates depend on the routing"

expect_rejected 'shards[0].name=root' name
expect_rejected 'shards[0].name=s-0' name
expect_rejected "$shards,shards[1].replicas=2" replicas
expect_rejected "$shards,shards[1].name=s1" "lists s1 twice"
expect "$everything,$shards,shards[1].onePerMachine=false,nodes.storage.className=fast" shards \
  2 "kind: StatefulSet" 16 "kind: Service" 1 PodDisruptionBudget 1 podAntiAffinity 1 7Gi \
  2 'storageClassName: "fast"' 1 token=synod-shard-s1 3 synod-shard-s1-seeds 0 synod-node-0 \
  23 "resource-policy: keep" # All 21 objects and both claims.
expect "$shards" network-policy 5 "kind: NetworkPolicy" 1 "values: [shard-s1]"
expect "$everything,$shards" reconciler 1 --shard=s2 1 --keep=synod-shard-s2-0 5 SYNODCTL_PASSWORD \
  3 "kind: Deployment" 1 --shard-endpoints=https://synod-shard-s2-0.synod.svc:2379
expect "$everything,$shards" monitoring 2 "targetLabel: shard"

expect nodes.replicas=1,readReplicas.replicas=1 reconciler 1 --keep=synod-node-0,synod-replica-0
expect nodes.replicas=1 node 0 PodDisruptionBudget 0 podAntiAffinity
expect "$everything" node 1 podAntiAffinity 8 "kind: Service"
expect "$everything" balancer 1 HorizontalPodAutoscaler 0 " replicas:"
expect "$everything" backup 1 "kind: CronJob" 2 'secretName: "synod-admin-tls"' 2 SYNODCTL_PASSWORD
expect backup.enabled=true,backup.existingClaim=mine backup 1 'claimName: "mine"' 1 "kind: "
expect tls.enabled=true,tls.secrets.peer=mine node 1 'secretName: "mine"' 0 synod-peer-tls
expect "$everything" certificates 6 "kind: Certificate" 2 "isCA: true" 1 '"name":"synod-peer-ca"'
issuers=tls.certManager.clientIssuerRef.name=one,tls.certManager.peerIssuerRef.name=two
expect "$everything,$issuers" certificates 0 "kind: Issuer" 3 '"name":"one"' 1 '"name":"two"'
expect 'ipFamilies={IPv6},ipFamilyPolicy=SingleStack' node 8 'ipFamilies: ["IPv6"]' 8 SingleStack
expect 'ipFamilies={IPv6}' balancer 2 'ipFamilies: ["IPv6"]'

# By default, only the release's namespace and labeled namespaces reach the balancers.
expect fullnameOverride=kv network-policy 2 "podSelector: {}" 1 '{ kv.synod/client: "true" }' \
  1 '{ kv.synod/service-client: "true" }'
expect "$everything" network-policy 0 "podSelector: {}" 0 /client 2 "cidr: ::/0"
expect_rejected balancer.service.type=LoadBalancer "requires networkPolicy.clients"

# A Service that hides its clients' addresses needs a filter of its own.
for pair in service:clients userServices:serviceClients; do
  service=balancer.${pair%:*}
  peers="networkPolicy.${pair#*:}[0].ipBlock.cidr=10.0.0.0/8"
  ranges="$service.loadBalancerSourceRanges={192.0.2.0/24}"
  local_only=$service.externalTrafficPolicy=Local
  for type in NodePort LoadBalancer; do
    expect_rejected "$peers,$service.type=$type" "$service.externalTrafficPolicy=Local"
    expect "$peers,$service.type=$type,$local_only" balancer 1 "externalTrafficPolicy: Local"
  done
  expect_rejected "$peers,$service.type=NodePort,${local_only/Local/Cluster}" "Policy=Local"
  expect "$peers,$service.type=LoadBalancer,$ranges" balancer 1 'SourceRanges: ["192.0.2.0/24"]'
  expect_rejected "$peers,$service.type=NodePort,$local_only,$ranges" "requires the type LoadBalancer"
  expect_rejected "$local_only" "requires the type NodePort or LoadBalancer"
done

# Exposing the users' services does not expose the store.
public=balancer.userServices.type=LoadBalancer,networkPolicy.serviceClients[0].ipBlock.cidr=::/0
public+=,balancer.userServices.externalTrafficPolicy=Local
expect "$public" balancer 1 "type: LoadBalancer" 1 "type: ClusterIP" \
  1 --service-listen=0.0.0.0:50051 1 "targetPort: grpc-services" 1 "grpc-services, containerPort: 50051"
[ "$(render "$public" network-policy | awk -v RS='\n---\n' '/cidr/' | grep -o 'port: .*')" = \
  "port: grpc-services }" ] || fail "the callers of the services reach another port"
expect_rejected balancer.userServices.type=NodePort "requires networkPolicy.serviceClients"
expect "$everything" certificates 1 '"synod-services.synod.svc"'

# Every cluster is recorded, and no sync can reset the record.
expect "$shards" recorder 2 --clusters=synod-node=synod-seeds,synod-shard-s1=synod-shard-s1-seeds, \
  1 '["synod-seeds","synod-shard-s1-seeds","synod-shard-s2-seeds"]' 1 --once=true 1 --once=false
expect "$shards" shards 1 "synod-shard-s2-seeds, key: allow-bootstrap, optional: true"
expect "$shards" node 1 "synod-seeds, key: allow-bootstrap, optional: true"
expect "$shards" seeds 0 allow-bootstrap

# Only the updater replaces members. It covers every StatefulSet, and restarts when one changes.
members="readReplicas.replicas=1,$shards"
for template in node replica; do expect "$members" $template 1 "{ type: OnDelete }"; done
expect "$members" shards 2 "{ type: OnDelete }"
updated_sets() { render "$1" updater | sed -n 's/.*--stateful-sets=//p' | sort -u; }
[ "$(updated_sets "$members")" = "$(render "$members" node replica shards | tr -d '"' |
  awk '/^  name:/ { name = $2 } /spec-hash:/ { print name "=" $2 }' | paste -sd ,)" ] ||
  fail "the updater expects other StatefulSets"
for change in nodes.replicas=5 'nodes.extraArgs={--a}' readReplicas.podLabels.a=b; do
  [ "$(updated_sets "$members")" != "$(updated_sets "$members,$change")" ] ||
    fail "the updater does not wait for $change"
done

# Names stay text, even if YAML would read them as numbers or booleans.
cat > "$work/text.yaml" << EOF
nameOverride: "1e3"
fullnameOverride: "on"
image: { tag: 20270105, pullSecrets: ["1234"] }
imagePullSecrets: [{ name: "no" }]
global: { storageClass: "1234" }
serviceAccount: { create: true, name: "no" }
shards: [{ name: "no" }]
auth: { adminSecret: "1234", balancerSecret: "no" }
tls: { enabled: true, certManager: { enabled: true }, secrets: { peer: "1234" } }
backup: { enabled: true, existingClaim: "1234" }
backupAgent: { enabled: true, existingClaim: "no" }
restore: { source: /var/backups/synod/archive, identitySecret: "1234" }
monitoring: { podMonitor: { enabled: true }, rules: { enabled: true }, dashboard: { enabled: true } }
EOF
helm template no $chart --namespace 1234 --kube-version 1.34.0 -f "$work/text.yaml" \
  --set-string 'backupAgent.s3.caSecret=no,backupAgent.s3.credentialsSecret=1234' \
  --set backupAgent.s3.url=s3://a > "$work/text"
! grep -E '(: |- )(no|on|1234|1e3|1000)( ?[,}]|$)|(ame|namespace|instance): (true|false)|e\+07' \
  "$work/text" || fail "these values are not text"
grep -qF 'image: "synod:20270105"' "$work/text" || fail "the tag has changed"

# The output must depend only on the values, and must need no hooks.
! grep -rnE 'lookup |\.Release\.(Is|Revision)|/hook|Capabilities' $chart/templates ||
  fail "the chart would behave differently under helm template"
job_name() { render "backup.enabled=true,$1" backup | grep -E 'name: "synod-backup-[0-9a-f]+"$'; }
[ "$(job_name image.tag=a)" != "$(job_name image.tag=b)" ] || fail "a sync would change a Job"

anti=nodes.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution
conventional=fullnameOverride=kv,commonLabels.team=a,serviceAccount.create=true
conventional+=",image.digest=sha256:ab,image.tag=t,global.imageRegistry=r,nodes.podLabels.tier=b"
conventional+=",nodes.extraEnv[0].name=EXTRA,${anti}[0].topologyKey=rack,nodes.onePerMachine=true"
expect "$conventional" node 11 "team: a" 1 "tier: b" 1 'serviceAccountName: "kv"' 1 "name: EXTRA" \
  1 'image: "r/synod:t@sha256:ab"' 1 "topologyKey: rack" 2 "kubernetes.io/hostname" 0 synod-node-0
expect "$conventional,balancer.serviceAccountName=default" balancer 1 'serviceAccountName: "default"'
expect global.storageClass=fast,image.tag=123,nameOverride=myKv node 1 'storageClassName: "fast"' \
  1 'image: "synod:123"' 1 "serviceName: synod-mykv-node"
expect "$conventional,serviceAccount.annotations.role=x" service-account 1 " name: kv" 1 "role: x"

mkdir -p "$work/parent/charts"
cp -rL $chart "$work/parent/charts"
cat > "$work/parent/Chart.yaml" << EOF
apiVersion: v2
name: parent
version: 1.0.0
dependencies:
  - { name: synod, version: "*", alias: a, condition: a.enabled }
  - { name: synod, version: "*", alias: b, condition: b.enabled }
EOF
subchart_nodes() { chart=$work/parent render "$1" | sed -n 's/^  serviceName: //p' | xargs; }
[ "$(subchart_nodes a.enabled=true,b.monitoring.rules.enabled=true)" = "synod-a-node synod-b-node" ] &&
  [ "$(subchart_nodes a.enabled=false)" = synod-b-node ] || fail "the subcharts are wrong"

alerts=$(grep -c 'alert: ' deploy/monitoring/alerts.yaml)
expect "$everything" monitoring "$alerts" "alert: " 2 'replacement: "synod/synod"' \
  1 "port: http-metrics" 1 "port: http-admin" 1 'grafana_dashboard: "1"'
custom=monitoring.rules.disabled={SynodSlowDisk},monitoring.rules.runbookUrl=https://wiki/synod
custom+=,monitoring.rules.alertLabels.team=storage,monitoring.podMonitor.labels.release=mine
expect "$everything,$custom" monitoring 0 SynodSlowDisk $((alerts - 1)) "team: storage" \
  1 "runbook_url: https://wiki/synod#no-quorum" 1 "release: mine"
render monitoring.rules.enabled=true monitoring | sed '1,/^spec:/d' > "$work/rules.yaml"
promtool check rules "$work/rules.yaml" > /dev/null
! sed 's|cluster="synod/synod", job=~||g' "$work/rules.yaml" | grep 'job=' ||
  fail "a selector is not restricted to the release"
render monitoring.dashboard.enabled=true monitoring | sed '1,/synod.json:/d; s/^    //' |
  diff -B deploy/monitoring/dashboard.json - || fail "the ConfigMap differs from the dashboard"
echo "the chart passed all checks"
