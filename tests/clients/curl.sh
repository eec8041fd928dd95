#!/bin/bash
# Uses curl to test the HTTP endpoints of a gRPC port, such as /health and /metrics.
#
#   curl.sh PROGRAM ENDPOINT CA_FILE     CA_FILE is '' for an http:// endpoint
set -euo pipefail
program=$1
endpoint=$2
options=(--silent --show-error --max-time 10 --noproxy '*' --write-out ' %{http_code}')
http2=--http2-prior-knowledge
[ -z "$3" ] || { options+=(--cacert "$3"); http2=--http2; }

# expect PATTERN PATH OPTION...
# Checks that the body and status code match PATTERN over both HTTP/1.1 and HTTP/2.
expect() {
  local pattern=$1 path=$2 version output
  shift 2
  for version in --http1.1 "$http2"; do
    output=$("$program" "${options[@]}" "$version" "$@" "$endpoint$path" 2>&1) || true
    # shellcheck disable=SC2053
    [[ $output == $pattern ]] || {
      echo "curl $version $path: expected $pattern, got: $output" >&2
      exit 1
    }
  done
}

expect '{"health":"true","reason":""} 200' /health
expect '{"health":"true","reason":""} 200' "/health?serializable=true&exclude=NOSPACE"
expect $'ok\n 200' /livez
expect 'ok*200' /readyz
expect '{"etcdserver":"3.*","etcdcluster":"3.*"} 200' /version
expect '*synod_*_total*200' /metrics
expect '*not found: /nothing*/health*404' /nothing
expect ' 200' /version --head --output /dev/null
for size in 2000 100000; do
  expect '*gRPC*40[45]' /health --data "$(printf "%${size}s" x)"
done
