synod_test(balancer_view_test
  SOURCES backend_stats_test.cc completed_calls_test.cc
  DEPS synod::balancer)
