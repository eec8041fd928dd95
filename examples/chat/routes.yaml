pools:
  rooms:
    backends: etcd:///services/rooms
    policy: ring_hash
    hash-metadata-key: room
    exclusive: true
  scheduler:
    backends: etcd-election:///services/scheduler

routes:
  - name: [{service: chat.Rooms}]
    pool: rooms
  # Assign can be repeated, so a retry hides a handover.
  - name: [{service: chat.Scheduler}]
    pool: scheduler
    retryPolicy:
      maxAttempts: 5
      initialBackoff: 0.05s
      maxBackoff: 0.5s
      backoffMultiplier: 2
      retryableStatusCodes: [UNAVAILABLE]
