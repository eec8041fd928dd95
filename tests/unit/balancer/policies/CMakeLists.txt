synod_test(balancer_policies_test
  SOURCES
    convergence_test.cc policy_test.cc retry_test.cc retry_waiting_test.cc
    route_stats_test.cc router_test.cc
  DEPS synod::balancer synod::queueing)
