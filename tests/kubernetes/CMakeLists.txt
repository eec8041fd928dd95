# scenario.sh takes too long for CTest (docs/testing.md).
synod_command_test(chart_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/chart_test.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer LABELS tools TIMEOUT 300)
