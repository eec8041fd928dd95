# Functions for scenario.sh, which sources this file from the root of the repository.
# shellcheck shell=bash

export ROOT_PASSWORD=root-password BALANCER_PASSWORD=balancer-password
guide_home=$SYNOD_LAB_DIR/run/home
declare -A guide_blocks_run

fail() {
  echo "scenario.sh: $*" >&2
  exit 1
}

lab() { tests/kubernetes/lab.sh "$@"; }
kubectl() { lab hub timeout 300 kubectl "$@"; }
helm() { lab hub helm "$@"; }
synodctl() { kubectl exec synod-node-0 -- synodctl --user="root:$ROOT_PASSWORD" "$@"; }

# await SECONDS COMMAND...
await() {
  local deadline=$((SECONDS + $1)) output
  until output=$("${@:2}" 2>&1); do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for: ${*:2}"$'\n'"$output"
    sleep 1
  done
}

# guide HEADING NUMBER...: runs the commands of these console blocks of a section of the guide, or
# of the file in the variable `page`.
guide() {
  local number script
  mkdir -p "$guide_home"
  for number in "${@:2}"; do
    script=$(awk -v heading="## $1" -v number="$number" '
      /^## / { in_section = $0 == heading }
      /^```/ { in_block = in_section && $0 == "```console" && ++count == number }
      in_block && (sub(/^[$>] /, "") || continued) { print; continued = /\\$/ }
    ' "${page:-docs/operating/kubernetes.md}")
    [ -n "$script" ] || fail "the section \"$1\" of the guide has no block $number"
    lab hub env HOME="$guide_home" timeout 900 bash -euvc "$script"
    [ -n "${page:-}" ] || guide_blocks_run[$1 $number]=yes
  done
}

set_values() {
  echo "helm upgrade --set $1"
  helm upgrade synod deploy/helm/synod --reset-then-reuse-values --set "$1" --wait --wait-for-jobs \
    > /dev/null
}

# pods COMPONENT[,COMPONENT...] [KUBECTL_ARGUMENT...]: prints the names of the pods.
pods() { pod_column metadata.name "$@"; }
machines() { pod_column spec.nodeName "$@"; }
pod_column() {
  kubectl get pods --no-headers -o "custom-columns=:$1" -l "app.kubernetes.io/component in ($2)" \
    "${@:3}"
}

is_ready() { kubectl wait --for=condition=Ready "pod/$1" --timeout=30s; }

all_pods_run() {
  [ "$(pod_column 'spec.containers[0].image' node,replica,balancer | sort -u)" = "$1" ]
}

running_containers() {
  pod_column 'status.containerStatuses[0].containerID' node,replica,balancer | sort
}

# Fails unless all containers in an earlier result of running_containers are still running.
expect_no_restart() {
  [ -z "$(comm -23 <(echo "$1") <(running_containers))" ] || fail "a pod has restarted"
}

expect_value() {
  [ "$(synodctl get "$1" --print-value-only)" = "$2" ] || fail "the value of $1 is not $2"
}

# Prints a balancer's view of the cluster as JSON.
balancer_state() { kubectl get --raw "/api/v1/namespaces/synod/pods/$1:2381/proxy/state"; }

leader() {
  balancer_state "$(pods balancer | sed -n 1p)" | jq -er '.backends[] | select(.leader).name'
}

member_id() { synodctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }'; }

move_leader() {
  local current
  current=$(leader)
  [ "$current" = "$1" ] ||
    synodctl --endpoints="$current.synod.svc:2379" move-leader "$(member_id "$1")"
}

# has_members VOTERS READ_REPLICAS: the member list, the pods, and the backends of every balancer
# are exactly these members, and all of them are ready.
has_members() {
  local members names pod
  members=$({
    seq -f 'synod-node-%g false' 0 $(($1 - 1))
    seq -f 'synod-replica-%g true' 0 $(($2 - 1))
  })
  names=$(cut -d ' ' -f 1 <<< "$members")
  diff <(echo "$names") <(pods node,replica) || return
  kubectl wait --for=condition=Ready pods --timeout=10s \
    -l 'app.kubernetes.io/component in (node,replica,balancer)' || return
  diff <(echo "$members") <(synodctl member list | awk -F ', ' '{ print $3, $6 }' | sort) || return
  for pod in $(pods balancer); do
    balancer_state "$pod" | jq -r '.backends[] | "\(.name) \(.state)"' | sed 's/ ready$//' | sort |
      diff <(echo "$names") - || return
  done
}

expect_members() {
  await 240 has_members "$1" "$2"
  echo "the cluster has $1 voter(s) and $2 read replica(s)"
}

# has_unused_claims [POD...]: exactly these former pods still have a claim.
has_unused_claims() {
  local unused
  unused=$(kubectl get pvc -o name | sed -n 's|.*/data-||p' | sort |
    comm -23 - <(pods node,replica | sort) | xargs)
  [ "$unused" = "$*" ]
}

# start_clients tls|password|anonymous
start_clients() {
  local arguments='"https://synod.synod.svc:2379", /tls' environment=
  [ "$1" = tls ] || arguments='"http://synod.synod.svc:2379"'
  if [ "$1" = password ]; then
    environment="{ name: USERNAME, value: root }, { name: PASSWORD, value: $ROOT_PASSWORD }"
  fi
  kubectl create -f - << END
apiVersion: v1
kind: Pod
metadata: { name: client, labels: { app.kubernetes.io/component: client } }
spec:
  restartPolicy: Never
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: client
      image: availability:1
      command: [/program, $arguments]
      env: [$environment]
      readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1 }
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts: [{ name: tls, mountPath: /tls }]
  volumes: [{ name: tls, secret: { secretName: synod-app-tls, optional: true } }]
END
  await 90 is_ready client
}

# check_clients [outage]: prints what the clients have seen since the previous check.
check_clients() {
  local address
  address=$(kubectl get pod client -o 'jsonpath={.status.podIP}')
  [[ $address != *:* ]] || address=[$address]
  lab hub curl --silent --show-error --fail-with-body --noproxy '*' --max-time 300 \
    "http://$address:8080/check?${1:-}"
}

save_diagnostics() {
  local dir=$SYNOD_LAB_DIR/diagnostics machine
  [ -d "$SYNOD_LAB_DIR/run/log" ] || return 0
  rm -rf "$dir"
  cp -r "$SYNOD_LAB_DIR/run/log" "$dir"
  for machine in "$SYNOD_LAB_DIR"/run/m?; do
    cp -r "$machine/log" "$dir/${machine##*/}" || true
  done
  kubectl get pods,pvc,jobs,events -o wide --request-timeout=20s > "$dir/objects" 2>&1 || true
}
