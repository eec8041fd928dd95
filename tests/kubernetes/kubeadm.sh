#!/bin/bash
# Runs docs/operating/kubeadm.md with the real kubeadm, etcd and kube-apiserver, on the simulated
# machines of tests/guide. Further arguments go to tests/guide/run.py.
#
#   tests/kubernetes/kubeadm.sh PROGRAM_DIRECTORY [ARGUMENT...]
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
"$root/tests/kubernetes/install.sh" cluster
etcd=$("$root/tests/bench/newest_etcd.sh")

# The machines see only one directory of programs.
programs=$(mktemp -d)
trap 'rm -rf "$programs"' EXIT
chmod 755 "$programs"
cp "$1"/{synod-node,synod-balancer,synodctl} "$etcd" \
  "${SYNOD_LAB_DIR:-$root/build/kubernetes}"/env/bin/{kubeadm,kubectl,kube-apiserver} "$programs"
"$root/tests/guide/run.py" --programs="$programs" "${@:2}" "$root/docs/operating/kubeadm.md"
