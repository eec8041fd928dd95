# Tests the web console in headless Chromium (docs/testing.md).
synod_command_test(console_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/console_test.py --programs=${CMAKE_BINARY_DIR}/bin
    --screenshots=${CMAKE_CURRENT_BINARY_DIR}
  BUILD synod-node synod-balancer synod-bench LABELS e2e TIMEOUT 300)
