# End-to-end tests of resource limits.
synod_e2e_test(bounded_work_test)
target_link_libraries(bounded_work_test PRIVATE synod::grpc_service synod::test_http2)
synod_e2e_test(descriptors_test)
synod_e2e_test(write_fairness_test)
