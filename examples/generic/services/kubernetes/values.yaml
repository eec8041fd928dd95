# Values for deploy/helm/synod. The chart's own cluster receives all other calls.
balancer:
  pools:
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
