# End-to-end tests of resource limits.
synod_e2e_test(bounded_work_test
  SOURCES bounded_work.cc bounded_work_many_keys_test.cc bounded_work_stalled_clients_test.cc
  DEPS synod::common synod::test_http2 LOAD core)
synod_e2e_test(descriptors_test)
synod_e2e_test(write_fairness_test LOAD machine)
