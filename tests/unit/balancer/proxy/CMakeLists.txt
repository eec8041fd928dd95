synod_test(balancer_proxy_test
  SOURCES
    access_log_test.cc fault_attribution_test.cc call_metrics_test.cc connecting_test.cc
    failures_test.cc frames_test.cc grpc_semantics_test.cc http1_clients_test.cc lifecycle_test.cc
    limits_test.cc parts_test.cc stream_resets_test.cc shared_connection_test.cc
    flow_control_test.cc partial_failures_test.cc routes_test.cc callers_test.cc shedding_test.cc
  DEPS synod::common synod::protos synod::balancer synod::test_http2 nlohmann_json::nlohmann_json
  LOAD light)
