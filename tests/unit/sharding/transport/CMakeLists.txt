synod_test(shard_transport_test SOURCES shard_transport_test.cc
  DEPS synod::sharding_transport synod::test_support LOAD light)
