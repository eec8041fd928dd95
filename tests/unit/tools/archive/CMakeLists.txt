synod_test(object_store_test SOURCES directory_store_test.cc envelope_test.cc s3_store_test.cc
  DEPS synod::archive synod::test_support PkgConfig::xxhash LOAD light)
synod_test(continuous_backup_test SOURCES continuous_backup_test.cc failed_reads_test.cc
  DEPS synod::archive synod::test_support)
