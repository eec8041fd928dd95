synod_test(balancer_failover_test
  SOURCES message_splitter_test.cc resumable_stream_test.cc session_pool_test.cc
  DEPS synod::balancer synod::protos)
