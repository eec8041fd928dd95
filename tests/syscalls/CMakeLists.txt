# A sample of the cases. tests/release.sh runs all of them.
synod_command_test(syscall_sweep_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/sweep.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --sample=40
  BUILD synod-node synodctl LABELS full TIMEOUT 600 LOAD machine)
