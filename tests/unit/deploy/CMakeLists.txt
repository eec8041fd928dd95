synod_test(kubernetes_test
  SOURCES kubernetes_test.cc
  DEPS synod::test_support nlohmann_json::nlohmann_json
  LABELS tools)
synod_test(local_scripts_test SOURCES local_scripts_test.cc DEPS synod::test_support
  LABELS integration)
set(programs synod-node synod-balancer synodctl synod-bench)
list(TRANSFORM programs PREPEND ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/)
synod_command_test(library_path COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/library_path.sh ${programs}
  BUILD programs LABELS integration)
