synod_test(undo_test SOURCES undo_test.cc
  DEPS synod::api synod::memory_engine synod::test_support synod::undo)
