# Values for deploy/helm/synod. The pools and routes are those of ../balancer.yaml, and a canary.
auth: { adminSecret: shop-root, balancerSecret: shop-balancer }

balancer:
  pools:
    orders:
      backends: etcd:///services/orders
    inventory:
      backends: etcd:///services/inventory
    inventory-canary:
      backends: etcd:///services/inventory-canary

  routes:
    # Retries are safe only because every method of the shop can be repeated.
    - name: [{service: shop.Orders}]
      pool: orders
      timeout: 10s
      retryPolicy: &retry
        maxAttempts: 3
        initialBackoff: 0.05s
        maxBackoff: 0.5s
        backoffMultiplier: 2
        retryableStatusCodes: [UNAVAILABLE]
    - name: [{service: shop.Inventory}]
      split: &split {inventory: 100, inventory-canary: 0}
      timeout: 10s
      retryPolicy: *retry
    # A timeout would end this stream.
    - name: [{service: shop.Inventory, method: WatchStock}]
      split: *split
