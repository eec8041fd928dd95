synod_test(common_test
  SOURCES certificates_test.cc descriptor_budget_test.cc random_test.cc flags_test.cc url_test.cc log_test.cc memory_budget_test.cc
          cluster_uuid_test.cc fair_share_test.cc steady_wait_test.cc utf8_test.cc
  DEPS synod::base synod::config synod::log synod::metrics synod::tls synod::url absl::synchronization)
synod_test(etcd_test SOURCES etcd_test.cc DEPS synod::etcd)
synod_test(grpc_service_test SOURCES grpc_service_test.cc
  DEPS synod::grpc_service synod::test_http2 ZLIB::ZLIB)
synod_test(json_gateway_test SOURCES decoded_size_test.cc json_gateway_test.cc json_messages_test.cc
  DEPS synod::gateway_text synod::grpc_service synod::protos synod::test_http2)
synod_test(endpoints_test SOURCES endpoints_test.cc
  DEPS synod::metrics synod::test_http2 synod::test_support)
synod_test(server_limits_test SOURCES server_limits_test.cc DEPS synod::http synod::test_http2)
synod_test(http_rules_test
  SOURCES http1_parser_test.cc origin_policy_test.cc request_validation_test.cc DEPS synod::http)
