synod_test(balancer_overload_test
  SOURCES call_queue_test.cc convergence_test.cc rate_limiter_test.cc
  DEPS synod::balancer)
