synod_test(watch_test
  SOURCES
    hub_test.cc hub_twin_test.cc range_index_test.cc ../kv/random_requests.cc ../kv/text.cc
    ../kv/twin.cc
  DEPS synod::watch synod::memory_engine
  SLOW Seeds/HubModelTest.*)
