synod_test(etcd_snapshot_test
  SOURCES
    backup_test.cc bolt_file_test.cc sorted_records_test.cc ../kv/support/random_requests.cc
    ../kv/support/text.cc
  DEPS synod::etcd_snapshot synod::memory_engine synod::protos synod::test_support)
