#!/bin/bash
# Issues the four certificates that the chart needs if tls.enabled is set, and stores them in
# Secrets. It is an alternative to cert-manager, and needs synodctl and kubectl.
#
#   deploy/helm/create-secrets.sh DIR NAMESPACE NAME [USER...]
#
# NAME is the name of the chart's client Service, which is "synod" for a release called synod. Each
# USER gets a client certificate with that common name in the Secret NAME-USER-tls.
#
# The first run creates a client CA and a peer CA in DIR. Keep DIR private, because the keys are not
# encrypted. Later runs reuse the CAs and replace the certificates, which are valid for one year.
set -euo pipefail

if [ $# -lt 3 ]; then
  echo "usage: create-secrets.sh DIR NAMESPACE NAME [USER...]" >&2
  exit 1
fi
dir=$1 namespace=$2 name=$3
shift 3
for user in "$@"; do
  if ! [[ $user =~ ^[a-z0-9][a-z0-9.-]*$ ]] || [[ $user =~ ^(peer|node|balancer|admin)$ ]]; then
    echo "create-secrets.sh: \"$user\" is reserved or is not valid in the name of a Secret" >&2
    exit 1
  fi
done
PATH=$(dirname "${BASH_SOURCE[0]}")/../../build/release/bin:$PATH
if ! synodctl tls --help &> /dev/null; then
  echo "create-secrets.sh: needs synodctl 2.1 or later; see docs/operating/install.md" >&2
  exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# issue ROLE CA COMMON_NAME [HOSTS]: writes the Secret NAME-ROLE-tls.
issue() {
  local ca=$dir/$2-ca.crt command=(client)
  [ $# = 3 ] || command=(server "--host=$4")
  [ -e "$ca" ] || synodctl tls ca "$2-ca" --dir="$dir" > /dev/null
  synodctl tls "${command[@]}" "$3" --ca="$ca" --dir="$work" > /dev/null
  kubectl create secret generic "$name-$1-tls" --type=kubernetes.io/tls --dry-run=client -o yaml \
    --from-file=tls.crt="$work/$3.crt" --from-file=tls.key="$work/$3.key" --from-file=ca.crt="$ca" |
    kubectl apply --namespace "$namespace" --server-side -f -
}

balancer_hosts=localhost
for host in "$name"{,-services}{,".$namespace"{,.svc,.svc.cluster.local}}; do
  balancer_hosts+=,$host
done
issue peer peer synod-peer "*.$namespace.svc"
issue node client synod-node "*.$namespace.svc"
issue balancer client synod-balancer "$balancer_hosts"
issue admin client root
for user in "$@"; do issue "$user" client "$user"; done
