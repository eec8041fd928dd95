listen: 127.0.0.1:9210
admin-listen: 127.0.0.1:9211
admin-grpc-listen: 127.0.0.1:9212

pools:
  store:
    generic: false
    backends: [127.0.0.1:12379, 127.0.0.1:22379, 127.0.0.1:32379]
  greeter:
    backends: etcd:///services/greeter
  clock:
    backends: etcd:///services/clock
    policy: round_robin

routes:
  - name: [{service: example.Greeter}]
    pool: greeter
    timeout: 5s
  # Reading the clock has no effects, so a slow call may also be sent to a second server.
  - name: [{service: example.Clock, method: Now}]
    pool: clock
    hedgingPolicy: {maxAttempts: 2, hedgingDelay: 0.05s, nonFatalStatusCodes: [UNAVAILABLE]}
  - pool: store
