#!/bin/bash
# Issues the four certificates that the chart needs if tls.enabled is set, and stores them in
# Secrets. It is an alternative to cert-manager.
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
umask 077
mkdir -p "$dir"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# new_certificate PATH COMMON_NAME OPENSSL_ARGUMENT...: writes PATH.crt and PATH.key.
new_certificate() {
  openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -noenc \
    -out "$1.crt" -keyout "$1.key" -subj "/CN=$2" "${@:3}" 2> "$work/errors" || {
    cat "$work/errors" >&2
    exit 1
  }
}

# issue ROLE CA COMMON_NAME [SUBJECT_ALTERNATIVE_NAMES]: writes the Secret NAME-ROLE-tls.
issue() {
  local ca=$dir/$2-ca extensions=(-addext extendedKeyUsage=clientAuth)
  [ $# = 3 ] ||
    extensions=(-addext "extendedKeyUsage=clientAuth,serverAuth" -addext "subjectAltName=$4")
  [ -e "$ca.crt" ] || new_certificate "$ca" "$name-$2-ca" -days 3650 \
    -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign
  new_certificate "$work/tls" "$3" -days 365 -CA "$ca.crt" -CAkey "$ca.key" "${extensions[@]}"
  kubectl create secret generic "$name-$1-tls" --type=kubernetes.io/tls --dry-run=client -o yaml \
    --from-file="$work/tls.crt" --from-file="$work/tls.key" --from-file=ca.crt="$ca.crt" |
    kubectl apply --namespace "$namespace" --server-side -f -
}

balancer_names=DNS:localhost
for host in "$name"{,-services}{,".$namespace"{,.svc,.svc.cluster.local}}; do
  balancer_names+=,DNS:$host
done
issue peer peer synod-peer "DNS:*.$namespace.svc"
issue node client synod-node "DNS:*.$namespace.svc"
issue balancer client synod-balancer "$balancer_names"
issue admin client root
for user in "$@"; do issue "$user" client "$user"; done
