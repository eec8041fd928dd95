# The steps of scenario.sh that use only rendered manifests, as Argo CD does. They need a lab without
# an installation.
# shellcheck shell=bash

bucket_endpoint=http://10.200.0.1:9000
rendered_values=$SYNOD_LAB_DIR/run/rendered-values

# render [KEY=VALUE...]: prints the manifests for these values and those of all earlier calls.
render() {
  [ $# = 0 ] || printf '%s\n' "$@" >> "$rendered_values"
  kubectl create namespace synod --dry-run=client -o yaml
  echo ---
  kubectl create secret generic synod-s3 --namespace=synod --dry-run=client -o yaml \
    --from-literal=AWS_ACCESS_KEY_ID=test --from-literal=AWS_SECRET_ACCESS_KEY=test
  helm template synod deploy/helm/synod --namespace=synod --set "$(paste -sd , "$rendered_values")"
}

# sync_manifests [KEY=VALUE...]: applies the manifests, and waits until they have taken effect.
sync_manifests() {
  local object
  echo "sync $*"
  render "$@" | kubectl apply -f - > /dev/null
  for object in $(kubectl get deployments -o name); do
    kubectl rollout status "$object" > /dev/null
  done
}

is_in_bucket() {
  kubectl exec deploy/synod-backup-agent -- \
    synodctl backup list s3://backups/synod --s3-endpoint=$bucket_endpoint -w json |
    jq -e "any(.clusters[].windows[]; .last_revision >= $1)"
}

step_rendered() {
  local before
  PYTHONPATH=$PWD/build/clients/python lab daemon s3 python3 -m moto.server -H 10.200.0.1 -p 9000
  await 120 lab hub curl -sf --noproxy '*' -X PUT $bucket_endpoint/backups
  kubectl config set-context --current --namespace=synod
  sync_manifests backup.enabled=true backupAgent.enabled=true \
    backupAgent.s3.{url=s3://backups/synod,endpoint=$bucket_endpoint,credentialsSecret=synod-s3}
  expect_members 3 0
  start_clients anonymous

  before=$(running_containers)
  for _ in 1 2; do
    render | kubectl diff -f - || fail "a repeated sync would change something"
    sync_manifests
  done
  expect_no_restart "$before"

  sync_manifests image.tag=next
  await 60 all_pods_run synod:next
  check_clients
  # The last change removes a majority at once.
  for voters in 5 1 3; do
    sync_manifests nodes.replicas=$voters
    expect_members $voters 0
    check_clients
  done
  sync_manifests 'shards[0].name=s1'
  synodctl shard move app --to=s1 --observe=5s
  check_clients
  kubectl delete pod client
}

step_rendered_restore() {
  await 120 is_in_bucket "$(synodctl put app/in-bucket yes -w json | jq -er .header.revision)"
  kubectl delete namespace synod
  sync_manifests restore.source=s3://backups/synod
  expect_members 3 0
  expect_value app/in-bucket yes
  kubectl logs synod-node-0 -c restore | grep 'shard move app --to=s1'
  shard_map_matches '.shards | length == 2' || fail "s1 was not added again"

  start_clients anonymous
  await 120 is_in_bucket "$(synodctl put app/in-bucket later -w json | jq -er .header.revision)"
  replace_volume
  kubectl logs synod-node-1 -c restore | grep 'Nothing was restored'
  expect_value app/in-bucket later
  check_clients
}
