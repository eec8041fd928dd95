# The balancer applies changes to the pools and routes while it runs. Other keys need a restart.
# The store is the pool "default".
pools:
  orders:
    backends: etcd:///services/orders
  inventory:
    backends: etcd:///services/inventory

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
    pool: inventory
    timeout: 10s
    retryPolicy: *retry
  # A timeout would end this stream.
  - name: [{service: shop.Inventory, method: WatchStock}]
    pool: inventory
  # Orders calls this method through the internal balancer, which knows its callers.
  - name: [{service: shop.Inventory, method: Reserve}]
    allow: []
