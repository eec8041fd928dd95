synod_test(sharding_protocol_test
  SOURCES map_rules_test.cc shard_caller_test.cc
  DEPS synod::api_test_node synod::sharding_protocol synod::test_support
  LOAD light)
