# The subdirectories mirror common/.
synod_test(common_test
  SOURCES
    base/byte_buffer_test.cc base/byte_size_test.cc base/cluster_uuid_test.cc base/escaping_test.cc
    base/monotonic_time_test.cc base/random_test.cc base/steady_wait_test.cc base/suggestion_test.cc
    base/io_error_test.cc base/parse_test.cc base/time_text_test.cc base/utf8_test.cc
    limits/descriptor_budget_test.cc limits/fair_share_test.cc limits/memory_budget_test.cc
    limits/resource_limits_test.cc
    config/config_file_test.cc config/flags_test.cc log/log_test.cc tls/certificates_test.cc
    net/byte_queue_test.cc net/dialer_test.cc net/liveness_test.cc net/socket_test.cc net/url_test.cc
    process/stop_signals_test.cc thread/thread_test.cc tls/tls_context_test.cc
    net/read_buffer_test.cc net/tls_stream_test.cc tracing/tracing_test.cc
  DEPS
    synod::common
    synod::test_support absl::synchronization OpenSSL::SSL)
synod_test(diagnosis_test
  SOURCES diagnosis/diagnose_test.cc diagnosis/shards_test.cc DEPS synod::common)
synod_test(etcd_test SOURCES etcd/etcd_test.cc DEPS synod::common)
synod_test(grpc_service_test
  SOURCES grpc/grpc_service_test.cc grpc/outcome_test.cc grpc/slow_clients_test.cc
  DEPS synod::common synod::test_http2 ZLIB::ZLIB)
synod_test(json_gateway_test
  SOURCES
    grpc/decoded_size_test.cc grpc/gateway/json_gateway_test.cc grpc/gateway/json_messages_test.cc
  DEPS synod::common synod::protos synod::test_http2)
synod_test(endpoints_test
  SOURCES http/server/endpoints_test.cc
  DEPS synod::common synod::test_http2 synod::test_support)
synod_test(server_limits_test
  SOURCES http/server/server_limits_test.cc
  DEPS synod::common synod::test_http2)
synod_test(http_rules_test
  SOURCES
    http/http1_parser_test.cc http/request_validation_test.cc http/server/origin_policy_test.cc
    http/header_field_limiter_test.cc http/http2_session_test.cc http/trace_context_test.cc
    http/server/proxy_protocol_test.cc
  DEPS synod::common synod::test_http2)
