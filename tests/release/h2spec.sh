#!/bin/bash
# Runs h2spec, a conformance suite for HTTP/2 and HPACK, against a node and a balancer from
# build/release, with and without TLS. Requires Go, and root for a private network namespace.
if [ "${1:-}" != --in-namespace ]; then
  cd "$(dirname "${BASH_SOURCE[0]}")/../.." &&
    go -C tests/release/h2spec build -o "$PWD/build/h2spec" github.com/summerwind/h2spec/cmd/h2spec &&
    exec unshare --net --pid --kill-child tests/release/h2spec.sh --in-namespace
  exit 1
fi
source tests/package/common.sh
PATH=$PWD/build/release/bin:$PATH

ip link set lo up
deploy/local/certificates.sh "$scratch" server
tls=("--cert-file=$scratch/server.crt" "--key-file=$scratch/server.key")
synod-node "--data-dir=$scratch/data" "${tls[@]}" --advertise-client-urls=http://127.0.0.1:3001 \
  --listen-client-urls=http://127.0.0.1:3001,https://127.0.0.1:4001 &
synod-balancer --backends=127.0.0.1:3001 --listen=127.0.0.1:3002 &
synod-balancer --backends=127.0.0.1:3001 --listen=127.0.0.1:4002 "${tls[@]}" \
  --admin-listen=127.0.0.1:4003 --admin-grpc-listen=127.0.0.1:4004 &

status=0
for url in http://127.0.0.1:300{1,2} https://127.0.0.1:400{1,2}; do
  expect '*' curl -fksS --retry 60 --retry-delay 1 --retry-all-errors "$url/health"
  options=("--port=${url##*:}" --path=/version)
  [[ $url != https:* ]] || options+=(--tls --insecure)
  build/h2spec "${options[@]}" | tr -d '\0' > "$scratch/report" || true
  summary=$(grep -E '^[0-9]+ tests, ' "$scratch/report") || fail "$(tail "$scratch/report")"
  echo "$url: $summary"
  if sed -n '/^Failures:/,$s/.*× [0-9]*: //p' "$scratch/report" |
    grep -vxFf tests/release/h2spec/expected_failures.txt | sed 's/^/unexpected failure: /'; then
    status=1
  fi
done
exit "$status"
