synod_command_test(monitoring_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/monitoring_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer synodctl LABELS e2e TIMEOUT 300)
