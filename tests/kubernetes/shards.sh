# The steps of scenario.sh for a sharded cluster. Each requires the state after the step `install`.
# shellcheck shell=bash

shard_guide() { guide "Add and remove shards" "$@"; }

set_shards() {
  helm upgrade synod deploy/helm/synod --reset-then-reuse-values --set-json "shards=$1" --wait \
    > /dev/null
}

shard_map_matches() { synodctl shard list -w json | jq -e ".map | $1" > /dev/null; }

shard_has_voters() {
  diff <(seq -f 'synod-shard-s1-%g false' 0 $(($1 - 1))) \
    <(synodctl --shard=s1 member list | awk -F ', ' '{ print $3, $6 }' | sort)
}

shard_has_no_pods() { [ -z "$(pods shard-s1)" ]; }

compact_moved_history() {
  local revision
  revision=$(synodctl shard list -w json | jq -e '[.map.ranges[].final_revision] | max + 1')
  synodctl compaction "$revision"
}

expect_shard_outlives_entry() {
  local before
  before=$(pod_column metadata.uid shard-s1)
  set_shards '[]'
  check_clients
  [ "$(pod_column metadata.uid shard-s1)" = "$before" ] || fail "the shard's pods have changed"
}

# All keys of the clients start with "app".
step_shards() {
  local before
  before=$(running_containers)
  shard_guide 1
  await 120 shard_has_voters 3
  shard_guide 2
  shard_map_matches '.ranges[0].owner == "s1"' || fail "s1 does not own the range"
  check_clients
  expect_shard_outlives_entry

  set_shards '[{"name": "s1", "replicas": 1}]'
  await 120 shard_has_voters 1
  check_clients

  compact_moved_history
  synodctl shard move app --to=root --observe=5s
  check_clients
  compact_moved_history
  shard_guide 3 4
  shard_map_matches '.shards | length == 1' || fail "s1 is still in the shard map"
  await 120 shard_has_no_pods
  expect_members 3 0
  expect_no_restart "$before"
  check_clients
}

is_copying_client_keys() { [[ $(synodctl shard list) == *"copying to s1: "[1-9]* ]]; }

# Reads the JSON output of `get`. Omits keys with a lease, which expire after a restore.
permanent_keys() {
  jq -ec '.kvs[] | select(.lease | not) | [.key, .value, .create_revision, .mod_revision, .version]'
}

# Restores a backup into etcd, and prints all keys as JSON.
keys_in_etcd() {
  local dir=$SYNOD_LAB_DIR/run/etcd
  rm -rf "$dir"
  # shellcheck disable=SC2016
  PATH=$PATH:$PWD/build/third_party/usr/bin lab hub timeout 120 bash -euc '
    url=http://127.0.0.1:23790
    etcdctl snapshot restore "$1" --data-dir="$2" >&2
    etcd --data-dir="$2" --listen-client-urls=$url --advertise-client-urls=$url \
      --listen-peer-urls=http://127.0.0.1:23800 &> "$SYNOD_LAB_DIR/run/log/etcd.log" &
    trap "kill $!" EXIT
    until etcdctl --endpoints=$url --user="root:$ROOT_PASSWORD" get "" --prefix -w json; do
      sleep 1
    done' - "$1" "$dir"
}

# The backup is taken while one range belongs to the shard and the clients' range is being copied.
step_shard_backup() {
  local expected=$SYNOD_LAB_DIR/run/keys-in-backup backup revision mover
  shard_guide 1
  synodctl put settled/key before-move
  synodctl shard move settled --to=s1 --observe=0
  synodctl shard move app --to=s1 --observe=1h &> "$SYNOD_LAB_DIR/run/log/move.log" &
  mover=$!
  await 120 is_copying_client_keys
  synodctl put settled/key after-move
  synodctl put app/in-backup yes
  set_values backup.enabled=true,backup.schedule=@yearly
  is_copying_client_keys || fail "the move ended before the backup did"
  synodctl shard abort app
  ! wait "$mover" || fail "the aborted move reported success"
  check_clients
  kubectl delete pod client

  backup=$(backup_files)
  revision=$(lab hub "$SYNOD_BIN_DIR/synodctl" snapshot status "$backup" -w json | jq -e .revision)
  synodctl get "" --prefix --rev="$revision" --command-timeout=1m -w json |
    permanent_keys > "$expected"
  keys_in_etcd "$backup" | permanent_keys | diff "$expected" - || fail "etcd restored other keys"

  guide "Uninstall" 1 2
  shard_guide 4
  BACKUP=${backup##*/} guide "Restore a backup" 1
  await 240 shard_has_voters 3
  shard_map_matches '.ranges | not' || fail "the restored root does not own all keys"
  expect_value settled/key after-move
  expect_value app/in-backup yes
  synodctl get "" --prefix --command-timeout=1m -w json | permanent_keys | diff "$expected" - ||
    fail "Synod restored other keys"
  echo "Synod and etcd restored all $(wc -l < "$expected") keys"
}
