#!/bin/bash
# Installs pinned programs from conda-forge into SYNOD_LAB_DIR (default: build/kubernetes).
#
#   tests/kubernetes/install.sh helm      Helm, in helm/bin
#   tests/kubernetes/install.sh cluster   Kubernetes and CoreDNS, in env/bin
#
# Does nothing if the programs are installed. Exits with code 77 if micromamba is missing.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dir=${SYNOD_LAB_DIR:-$root/build/kubernetes}

case ${1:-} in
  helm) prefix=helm program=helm packages=(kubernetes-helm=4.2.0) ;;
  cluster)
    prefix=env program=kubelet packages=(kubernetes-server=1.34.3 kubernetes-client=1.34.3 coredns)
    ;;
  *) echo "usage: install.sh helm|cluster" >&2 && exit 1 ;;
esac
[ ! -x "$dir/$prefix/bin/$program" ] || exit 0
if ! command -v micromamba > /dev/null; then
  echo "install.sh: micromamba not found; it is needed to install ${packages[*]}" >&2
  exit 77
fi
echo "installing ${packages[*]} into $dir/$prefix"
micromamba create -q -y -p "$dir/$prefix" -c conda-forge "${packages[@]}"
