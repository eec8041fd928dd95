# The balancer through which Orders calls the store and Inventory. It requires client certificates.
pools:
  inventory:
    backends: etcd:///services/inventory

routes:
  - name: [{service: shop.Inventory, method: Reserve}]
    allow: [orders]
    pool: inventory
    timeout: 10s
    retryPolicy:
      maxAttempts: 3
      initialBackoff: 0.05s
      maxBackoff: 0.5s
      backoffMultiplier: 2
      retryableStatusCodes: [UNAVAILABLE]
