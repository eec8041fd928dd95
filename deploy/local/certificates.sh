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
#
# The script runs the synodctl in SYNOD_PROGRAMS, in the build, or on the PATH.
set -euo pipefail
# shellcheck source=cluster.sh
source "$(dirname "${BASH_SOURCE[0]}")/cluster.sh"

[ $# -ge 2 ] || fail "usage: certificates.sh DIR NAME..."
synodctl=$(PATH=${SYNOD_PROGRAMS:+$SYNOD_PROGRAMS:}$bin:$PATH type -P synodctl) ||
  fail "synodctl is missing; run deploy/build.sh release synodctl"
mkdir -p "$1"
[ -e "$1/ca.crt" ] || "$synodctl" tls ca ca --dir="$1" > /dev/null
"$synodctl" tls server --dir="$1" --host=localhost,127.0.0.1,::1 -- "${@:2}" > /dev/null
