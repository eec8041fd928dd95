synod_command_test(spans_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/spans_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl shop slow_disk LABELS clients full TIMEOUT 2400)
