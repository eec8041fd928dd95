synod_test(kubernetes_test
  SOURCES kubernetes_test.cc
  DEPS synod::test_support nlohmann_json::nlohmann_json
  LABELS tools)
synod_test(local_scripts_test SOURCES local_scripts_test.cc DEPS synod::test_support
  LABELS integration)
