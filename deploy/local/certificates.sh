#!/bin/bash
# Creates a temporary CA and uses it to sign certificates for this machine. For testing only: the
# keys are not encrypted, and the certificates expire after one year.
#
#   deploy/local/certificates.sh DIR NAME...    writes DIR/ca.crt, DIR/NAME.crt and DIR/NAME.key
#
# If DIR already contains a CA, that CA is reused. An existing certificate for NAME is replaced.
# Each certificate is valid for localhost, 127.0.0.1 and ::1, and can authenticate both a server and
# a client.
#
# Every DIR has its own CA. Use separate CAs for clients and peers, because anyone who has a
# certificate from the peer CA is treated as a cluster member:
#
#   deploy/local/certificates.sh tls node balancer client
#   deploy/local/certificates.sh tls/peer node
set -euo pipefail

[ $# -ge 2 ] || {
  echo "usage: certificates.sh DIR NAME..." >&2
  exit 1
}
command -v openssl > /dev/null || {
  echo "certificates.sh: openssl is not installed" >&2
  exit 1
}
dir=$1
shift
mkdir -p "$dir"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

quietly() {
  "$@" 2> "$work/errors" || {
    cat "$work/errors" >&2
    exit 1
  }
}

new_key() {
  (umask 077 && quietly openssl ecparam -name prime256v1 -genkey -noout -out "$1")
}

if ! [ -e "$dir/ca.crt" ]; then
  new_key "$dir/ca.key"
  quietly openssl req -x509 -new -key "$dir/ca.key" -days 365 -out "$dir/ca.crt" \
    -subj "/CN=Synod test CA $(openssl rand -hex 4)" -addext keyUsage=critical,keyCertSign,cRLSign
fi
printf '%s\n' "subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1" \
  "extendedKeyUsage=serverAuth,clientAuth" > "$work/extensions"
for name in "$@"; do
  new_key "$work/key"
  quietly openssl req -new -key "$work/key" -subj "/CN=$name" -out "$work/request"
  quietly openssl x509 -req -in "$work/request" -CA "$dir/ca.crt" -CAkey "$dir/ca.key" -days 365 \
    -set_serial "0x$(openssl rand -hex 16)" -extfile "$work/extensions" -out "$work/certificate"
  mv "$work/key" "$dir/$name.key"
  mv "$work/certificate" "$dir/$name.crt"
done
