#!/bin/bash
# Prints the configuration of a server for cluster.go, cluster.py and cluster.sh, which choose the
# addresses and own the processes. Flags are printed one per line.
#
#   config.sh TLS_DIR FUNCTION ARGUMENT...
#
# TLS_DIR holds ca.crt, server.crt and server.key. If the argument is empty, clients use plaintext.
# An address has the form HOST:PORT, and lists are separated by commas.
set -euo pipefail
tls=$1
scheme=http${tls:+s}
certificate_flags=(${tls:+"--cert-file=$tls/server.crt" "--key-file=$tls/server.key"})

# identity NAME DATA_DIR PEER_URL MEMBERS: the flags that a member shares with a restore. MEMBERS
# lists NAME=PEER_URL for the whole cluster.
identity() {
  printf '%s\n' "--name=$1" "--data-dir=$2" "--initial-advertise-peer-urls=$3" \
    "--initial-cluster=$4"
}

# listeners ADDRESS PEER_ADDRESS METRICS_ADDRESS [ADVERTISED_URL]: the other flags of a member.
# Synod and etcd take the same flags.
listeners() {
  printf '%s\n' "--listen-client-urls=$scheme://$1" "--advertise-client-urls=${4:-$scheme://$1}" \
    "--listen-peer-urls=http://$2" "--listen-metrics-urls=http://$3" "${certificate_flags[@]}"
}

balancer() { # balancer ADDRESS ADMIN_ADDRESS ADMIN_GRPC_ADDRESS BACKENDS
  printf '%s\n' "--listen=$1" "--admin-listen=$2" "--admin-grpc-listen=$3" "--backends=$4" \
    "${certificate_flags[@]}" ${tls:+"--backend-trusted-ca-file=$tls/ca.crt"}
}

# haproxy ADDRESS BACKENDS SETTING...: a configuration file for HTTP/2 on both sides. Options may
# follow the address of a backend. The long timeouts keep HAProxy from closing streams. A
# setting that starts with "tune." is global.
haproxy() {
  local backend n=0 protocol='proto h2' IFS=,
  [ -z "$tls" ] || protocol='ssl alpn h2'
  cat << END
global
  maxconn 1024
  ssl-load-extra-del-ext # Finds the key of server.crt in server.key.
$(printf '  %s\n' "${@:3}" | sed -n '/^  tune\./p')
listen proxy
  mode http
  bind $1 $protocol ${tls:+crt $tls/server.crt}
  timeout connect 1s
  timeout client 1h
  timeout server 1h
$(printf '  %s\n' "${@:3}" | sed '/^  tune\./d')
END
  for backend in $2; do
    echo "  server s$((++n)) $backend $protocol ${tls:+ca-file $tls/ca.crt}"
  done
}

"${@:2}"
