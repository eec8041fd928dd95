#!/bin/bash
# Builds the container image from prebuilt programs and runs a node in it. Requires root.
#
#   image.sh PROGRAM_DIRECTORY
if [ "$(id -u)" = 0 ] && [ $$ != 1 ] && unshare --mount --net --pid --fork true; then
  exec unshare --mount --net --pid --mount-proc --kill-child "$0" "$@"
fi
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
require_root

mount -t tmpfs tmpfs "$scratch"
trap 'umount --lazy "$scratch"; rmdir "$scratch"' EXIT
export CONTAINERS_STORAGE_CONF=$scratch/storage.conf
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "%s"\n' "$scratch"/{graph,run} \
  > "$CONTAINERS_STORAGE_CONF"
expect '*' "$source_dir/deploy/docker/build.sh" --tool buildah --programs "$1" \
  --archive "$scratch/image.tar" -- --isolation chroot
size=$(stat -c %s "$scratch/image.tar")
((size < 120000000)) || fail "the image has $size bytes"

read -r _ release _ commit < <("$1/synod-node" --version | tr -d '()')
container=$(buildah from --pull-never "synod:$release")
expect "65532:65532 *revision:$commit *version:$release]" \
  buildah inspect --format '{{.OCIv1.Config.User}} {{.OCIv1.Config.Labels}}' "$container"
root=$(buildah mount "$container")
expect 'synod-balancer?synod-bench?synod-node?synodctl' \
  bash -c "find '$root' -type f -path '*bin/*' -printf '%f\n' | sort"
expect '*Version: *' cat "$root/var/lib/dpkg/status.d/"{libssl3,librocksdb-dev}
expect '*' cat "$root/usr/share/doc/"{libssl3,librocksdb-dev,synod}/copyright

# Starts a DNS server that resolves every name to 127.0.0.1.
ip link set lo up
echo 'nameserver 127.0.0.1' > "$scratch/resolv.conf"
python3 - << 'EOF'
import os, socket
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
if os.fork() == 0:
    while True:
        query, client = server.recvfrom(512)
        question = query[12:query.index(0, 12) + 5]
        is_type_a = question[-4:-2] == b"\0\1"
        header = query[:2] + bytes([0x81, 0x80, 0, 1, 0, is_type_a, 0, 0, 0, 0])
        record = bytes([0xC0, 12, 0, 1, 0, 1, 0, 0, 0, 30, 0, 4, 127, 0, 0, 1])
        server.sendto(header + question + record * is_type_a, client)
EOF
run() {
  buildah run --isolation chroot --volume "$scratch/resolv.conf:/etc/resolv.conf" "$container" -- "$@"
}

# The servers resolve names with the C library, and synodctl resolves them with gRPC.
run synod-node --listen-client-urls=http://node.example:2379 &
run synod-balancer --listen=127.0.0.1:23790 --backends=node.example:2379 &
expect '*' curl -fsS --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:23790/health
expect OK run synodctl --endpoints=balancer.example:23790 --dial-timeout=60s put key value
expect 65532 stat -c %u "$root/var/lib/synod/default.synod"
echo "passed; the image has $size bytes"
