synod_test(bench_test
  SOURCES
    histogram_test.cc load_test.cc revision_table_test.cc schedule_test.cc
    workload_test.cc program_test.cc report_test.cc
  DEPS
    synod::bench synod::common synod::protos synod::test_support nlohmann_json::nlohmann_json
  LABELS integration BUILD synod-bench)
