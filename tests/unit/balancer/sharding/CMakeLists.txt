synod_test(balancer_sharding_test
  SOURCES shard_routing_test.cc watch_multiplexer_test.cc
  DEPS synod::balancer synod::protos synod::test_http2 LOAD light)
