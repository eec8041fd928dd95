synod_command_test(monitoring_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/monitoring_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD synod-node synod-balancer synodctl LABELS tools TIMEOUT 900 LOAD light)

synod_command_test(console_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/console_test.py --programs=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
    --screenshots=${CMAKE_CURRENT_BINARY_DIR}
  BUILD synod-node synod-balancer synod-bench synodctl LABELS tools TIMEOUT 900 LOAD light)

synod_command_test(console_data_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/console_data_test.py
    --programs=${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --screenshots=${CMAKE_CURRENT_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS tools TIMEOUT 900 LOAD light)

add_library(skewed_clock MODULE skewed_clock.cc)
# Runs alone, because its 30 nodes would slow down the disk for other tests.
synod_command_test(induced_faults_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/faults_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl synod-bench skewed_clock slow_disk
  LABELS tools release TIMEOUT 600 LOAD machine)
