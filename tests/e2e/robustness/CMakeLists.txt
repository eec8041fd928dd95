synod_test_library(robustness_checks SOURCES checks.cc DEPS absl::time PRIVATE_DEPS
  synod::sim_cluster)
synod_test(robustness_checks_test
  SOURCES checks_test.cc DEPS synod::robustness_checks LABELS integration)

synod_e2e_test(robustness_test
  SOURCES applications.cc member_scenario.cc move_scenario.cc workload.cc
  DEPS synod::robustness_checks TIMEOUT 900 LOAD core LABELS faults)
