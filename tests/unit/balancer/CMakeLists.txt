add_subdirectory(view)
add_subdirectory(overload)
add_subdirectory(policies)
add_subdirectory(cluster)
add_subdirectory(proxy)
add_subdirectory(control)

synod_test(balancer_program_test
  SOURCES program_test.cc
  DEPS synod::test_fake_node synod::test_support nlohmann_json::nlohmann_json
  LABELS integration BUILD synod-balancer synodctl LOAD light)
