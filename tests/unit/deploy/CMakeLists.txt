synod_test(kubernetes_test
  SOURCES kubernetes_test.cc
  DEPS synod::test_support nlohmann_json::nlohmann_json
  LABELS integration)
synod_test(local_scripts_test SOURCES local_scripts_test.cc DEPS synod::test_support
  LABELS integration)
foreach(test kubernetes_test local_scripts_test)
  target_compile_definitions(${test} PRIVATE SYNOD_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
endforeach()
