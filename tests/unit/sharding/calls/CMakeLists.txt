synod_test(scan_pages_test SOURCES scan_pages_test.cc
  DEPS synod::memory_engine synod::sharding_calls)
synod_test(moving_range_test SOURCES moving_range_test.cc
  DEPS synod::api_test_node synod::test_support)
