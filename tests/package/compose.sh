#!/bin/bash
# Starts deploy/docker/compose.yaml with podman-compose, in namespaces of its own. Requires root.
#
#   compose.sh PROGRAM_DIRECTORY
if [ "$(id -u)" = 0 ] && [ $$ != 1 ] && unshare --mount --net --pid --fork true; then
  exec unshare --mount --net --pid --mount-proc --kill-child "$0" "$@"
fi
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
require_root

ip link set lo up
for directory in "$scratch" /run /dev/shm; do mount -t tmpfs tmpfs "$directory"; done
trap 'umount --lazy "$scratch"; rmdir "$scratch"' EXIT
export CONTAINERS_STORAGE_CONF=$scratch/storage.conf CONTAINERS_CONF=$scratch/containers.conf
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$scratch"/{graph,run} \
  > "$CONTAINERS_STORAGE_CONF"
# The test may itself run in a container, without systemd or the right to raise limits.
cat > "$CONTAINERS_CONF" << EOF
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
runtime = "runc"
[network]
network_backend = "netavark"
network_config_dir = "$scratch/networks"
EOF
expect '*' "$source_dir/deploy/docker/build.sh" --tool buildah --programs "$1" -- --isolation chroot

compose() { podman-compose -p synod -f "$source_dir/deploy/docker/compose.yaml" "$@"; }
synodctl=("$1/synodctl" --command-timeout=60s)
await_healthy() {
  local deadline=$((SECONDS + 60)) verdict
  until verdict=$(compose exec -T balancer synodctl doctor 2>&1) && [[ $verdict = *'3 of 3'* ]]; do
    ((SECONDS < deadline)) || fail "$verdict"
    sleep 0.2
  done
}

expect '*' compose up -d
await_healthy
expect '*OK*' compose exec -T balancer synodctl put greeting hello
expect '*<html*' curl -fsS http://127.0.0.1:2381/
expect '*' "${synodctl[@]}" move-leader n1
expect '*' podman kill synod_n1_1
expect OK "${synodctl[@]}" put leader killed

# The new containers have other addresses, but the same volumes.
expect '*' compose down
expect '*' compose up -d
await_healthy
expect 'hello?killed' "${synodctl[@]}" get '' --prefix --print-value-only
expect '*' compose down --volumes
echo passed
