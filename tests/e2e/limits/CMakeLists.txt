# End-to-end tests of resource limits.
synod_e2e_test(bounded_work_test
  SOURCES bounded_work.cc bounded_work_many_keys_test.cc bounded_work_stalled_clients_test.cc
  DEPS synod::common synod::test_http2 LOAD core LABELS release)
synod_e2e_test(descriptors_test)
synod_e2e_test(write_fairness_test LOAD machine LABELS release)

add_library(thread_shortage MODULE ../support/thread_shortage.cc)
target_link_libraries(thread_shortage PRIVATE ${CMAKE_DL_LIBS})
synod_e2e_test(shortages_test DEPS synod::test_http2 BUILD thread_shortage)
set_property(SOURCE shortages_test.cc TARGET_DIRECTORY e2e_tests PROPERTY
  COMPILE_DEFINITIONS SYNOD_THREAD_SHORTAGE="$<TARGET_FILE:thread_shortage>")
