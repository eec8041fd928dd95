synod_test(balancer_view_test
  SOURCES backend_stats_test.cc completed_calls_test.cc
  DEPS synod::balancer)
synod_test(balancer_policies_test
  SOURCES convergence_test.cc policy_test.cc retry_test.cc retry_waiting_test.cc router_test.cc
  DEPS synod::balancer synod::queueing)
add_subdirectory(proxy)
add_subdirectory(control)

synod_test(balancer_program_test
  SOURCES program_test.cc
  DEPS synod::test_fake_node synod::test_support nlohmann_json::nlohmann_json
  LABELS integration BUILD synod-balancer synodctl LOAD light)
