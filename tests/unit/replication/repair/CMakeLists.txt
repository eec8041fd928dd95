synod_test(repairer_test
  SOURCES repairer_test.cc
  DEPS synod::fault_env synod::memory_engine synod::repair synod::rocksdb_engine
       synod::test_support synod::watch
  LOAD light)
