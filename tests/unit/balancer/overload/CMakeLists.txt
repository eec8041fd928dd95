synod_test(balancer_overload_test
  SOURCES call_queue_test.cc harm_test.cc overload_test.cc rate_limiter_test.cc
  DEPS synod::balancer synod::balancing_simulation)
