# End-to-end tests of the API and load balancing.
synod_e2e_test(auth_test)
synod_e2e_test(lease_test)
synod_e2e_test(lock_test)
synod_e2e_test(policies_test LOAD machine LABELS release)
synod_e2e_test(pools_test DEPS synod::test_http2)
synod_e2e_test(watch_e2e_test)
synod_command_test(compaction_race_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/compaction_race_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
    $<TARGET_FILE:slow_disk>
  BUILD synod-node slow_disk LABELS e2e LOAD light)
