synod_test(watch_test
  SOURCES
    hub_limits_test.cc hub_sharding_test.cc hub_test.cc hub_model_test.cc range_index_test.cc
    ../kv/support/random_requests.cc ../kv/support/text.cc
  DEPS synod::watch synod::memory_engine synod::reference_model)
