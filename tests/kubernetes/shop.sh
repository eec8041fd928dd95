# The steps of scenario.sh that run examples/shop from its README and manifests. They need a lab
# without an installation.
# shellcheck shell=bash

shop_dir=$SYNOD_LAB_DIR/run/shop

step_build_shop() {
  [ -x "$SYNOD_BIN_DIR/shop-orders" ] || fail "run: deploy/build.sh release programs shop"
  lab install
  [ -x build/clients/go/grpcurl ] || tests/clients/install.sh go
  build_image local
  rm -f "$SYNOD_LAB_DIR/images/shop.tar"
  with_image_storage buildah build --quiet --isolation chroot --pull-never \
    --file examples/shop/Dockerfile --tag shop:1 "$SYNOD_BIN_DIR"
  with_image_storage buildah push --quiet shop:1 \
    "docker-archive:$SYNOD_LAB_DIR/images/shop.tar:shop:1"
}

# Prints HOST:PORT of the services' port, for a Service or for a pod.
shop_address() {
  local host
  host=$(kubectl get "$1" -o 'jsonpath={.spec.clusterIP}{.status.podIP}')
  [[ $host != *:* ]] || host=[$host]
  echo "$host:50051"
}

# shop_call ADDRESS METHOD JSON [GRPCURL_FLAG...]: calls from a machine, where Services resolve.
shop_call() { lab on m1 build/clients/go/grpcurl -plaintext -d "$3" "${@:4}" "$1" "$2"; }

place_order() {
  shop_call "$1" shop.Orders/PlaceOrder "{\"id\": \"$2\", \"item\": \"tea\", \"quantity\": 1}" |
    jq -e '.state == "CONFIRMED"' > /dev/null
}

streams_show() {
  local stream
  for stream in "$shop_dir"/stream-*; do
    jq -es ".[-1].available == \"$1\"" "$stream" || return
  done
}

# canary_gets_calls POD ADDRESS: sends a call to this balancer, and checks its route's counters.
canary_gets_calls() {
  shop_call "$2" shop.Inventory/GetStock '{"item": "tea"}' &&
    balancer_state "$1" | jq -e 'any(.routes[]; .pool == "inventory-canary" and .calls > 0)'
}

step_shop() {
  local service before pod address rollout streams=() stock=1000
  mkdir -p "$shop_dir"
  page=examples/shop/README.md guide "Run on Kubernetes" 1
  service=$(shop_address service/synod-services)
  await 60 shop_call "$service" shop.Inventory/Restock \
    "{\"id\": \"d1\", \"item\": \"tea\", \"quantity\": $stock}"
  { shop_call "$service" etcdserverpb.KV/Put '{"key": "YQ=="}' -import-path protos \
    -proto etcd/kv.proto 2>&1 || true; } | grep Unimplemented || fail "a caller has reached the store"

  # grpcurl never reopens a stream, so a stream that shows the last order has never ended.
  before=$(running_containers)
  for pod in $(pods balancer); do
    address=$(shop_address "pod/$pod")
    shop_call "$address" shop.Inventory/WatchStock '{"item": "tea"}' -max-time 900 \
      &> "$shop_dir/stream-$pod" &
    streams+=($!)
  done
  await 60 streams_show $stock

  page=examples/shop/README.md guide "Run on Kubernetes" 2
  for pod in $(pods balancer); do
    await 240 canary_gets_calls "$pod" "$(shop_address "pod/$pod")"
  done
  place_order "$service" after-canary
  await 30 streams_show $((--stock))
  expect_no_restart "$before"
  echo "the canary gets calls from every balancer, and all ${#streams[@]} streams are still open"

  ! helm upgrade synod deploy/helm/synod --reset-then-reuse-values --wait --timeout=30s \
    --set-json 'balancer.routes=[{"pool": "typo"}]' || fail "an invalid route was accepted"
  kubectl logs deploy/synod-reconciler --container=check-balancer | grep typo
  helm rollback synod --wait

  kubectl rollout restart --namespace=shop deployment orders
  kubectl rollout status --namespace=shop deployment orders > /dev/null &
  rollout=$!
  while kill -0 $rollout 2> /dev/null; do
    place_order "$service" "rollout-$((stock--))"
    sleep 0.3
  done
  wait $rollout
  await 30 streams_show $stock
  expect_no_restart "$before"
  echo "$((1000 - stock)) orders have succeeded, and the stock is exact"

  kubectl delete namespace shop synod
  wait "${streams[@]}" || true # They end with the balancers.
}
