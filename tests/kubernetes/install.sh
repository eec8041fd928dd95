#!/bin/bash
# Installs pinned programs into SYNOD_LAB_DIR (default: build/kubernetes).
#
#   tests/kubernetes/install.sh helm         Helm from conda-forge, in helm/bin
#   tests/kubernetes/install.sh cluster      Kubernetes and CoreDNS from conda-forge, in env/bin
#   tests/kubernetes/install.sh controller   a newer StatefulSet controller, built with Go
#
# Does nothing if the programs are installed. Exits with code 77 if micromamba is missing.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dir=${SYNOD_LAB_DIR:-$root/build/kubernetes}

# build_controller MINOR.PATCH: builds the controller of Kubernetes 1.MINOR.PATCH.
build_controller() {
  local upstream module
  mkdir -p "$dir/controller"
  cd "$dir/controller"
  rm -f go.mod go.sum
  cp "$root/tests/kubernetes/statefulset_controller.go.in" statefulset_controller.go
  go mod init controller
  go mod edit -require="k8s.io/kubernetes@v1.$1"
  # Kubernetes replaces its staging modules with directories, which other modules cannot use.
  upstream=$(go mod download -json "k8s.io/kubernetes@v1.$1" | jq -er .GoMod)
  awk '$3 ~ /^\.\/staging\// { print $1 }' "$upstream" | while read -r module; do
    go mod edit -replace="$module=$module@v0.$1"
  done
  # Without optimization, the build is several times faster.
  CGO_ENABLED=0 go build -mod=mod -gcflags='all=-N -l -dwarf=false' -o statefulset-controller .
}

case ${1:-} in
  controller)
    [ -x "$dir/controller/statefulset-controller" ] || build_controller 38.0
    exit
    ;;
  helm) prefix=helm program=helm packages=(kubernetes-helm=4.2.0) ;;
  cluster)
    prefix=env program=kubelet packages=(kubernetes-server=1.34.3 kubernetes-client=1.34.3 coredns)
    ;;
  *) echo "usage: install.sh helm|cluster|controller" >&2 && exit 1 ;;
esac
[ ! -x "$dir/$prefix/bin/$program" ] || exit 0
if ! command -v micromamba > /dev/null; then
  echo "install.sh: micromamba not found; it is needed to install ${packages[*]}" >&2
  exit 77
fi
echo "installing ${packages[*]} into $dir/$prefix"
micromamba create -q -y -p "$dir/$prefix" -c conda-forge "${packages[@]}"
