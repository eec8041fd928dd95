synod_test(recovery_test
  SOURCES replacement_test.cc compressed_spool_test.cc selection_test.cc shard_copies_test.cc survivor_test.cc
  DEPS synod::datadir synod::recovery synod::test_support)
