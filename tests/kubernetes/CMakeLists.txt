# scenario.sh takes too long for CTest (docs/internals/testing.md).
synod_command_test(chart_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/chart_test.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer synodctl LABELS tools)

synod_command_test(recorder_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/recorder_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)

synod_command_test(updater_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/updater_test.py ${CMAKE_BINARY_DIR}
  BUILD synodctl LABELS integration)

synod_command_test(kubeadm_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/kubeadm.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer synodctl LABELS release TIMEOUT 1500 LOAD machine)

synod_command_test(large_secrets_test
  COMMAND ${CMAKE_SOURCE_DIR}/tests/bench/workloads.sh kubernetes
          --bin ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer LABELS release TIMEOUT 1500 LOAD machine)
