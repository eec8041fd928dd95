synod_test_library(api_test_node
  SOURCES support/range_hold.cc support/request_queue.cc support/test_node.cc
  DEPS synod::api synod::kv synod::memory_engine synod::sharding_calls synod::stubs
    absl::synchronization)
synod_test(error_table_test SOURCES error_table_test.cc DEPS synod::api)
synod_test(etcd_codec_test SOURCES etcd_codec_test.cc DEPS synod::api)
synod_test(auth_service_test SOURCES auth_service_test.cc
  DEPS synod::api_test_node synod::grpc_credentials synod::test_support)
synod_test(admission_test
  SOURCES fair_limits_test.cc hostile_requests_test.cc method_access_test.cc revocation_test.cc
    audit_test.cc continuation_test.cc node_limits_test.cc operator_service_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support ZLIB::ZLIB
    synod::next_version)
synod_test(tokens_test SOURCES tokens_test.cc
  DEPS synod::api_test_node synod::test_support OpenSSL::Crypto)
synod_test(request_id_test SOURCES request_id_test.cc DEPS synod::api_test_node)
synod_test(call_test SOURCES call_test.cc request_timing_test.cc slow_request_log_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support
  SLOW *.RespondsBeforeClientDeadline)
synod_test(abandoned_reads_test SOURCES abandoned_reads_test.cc
  DEPS synod::api_test_node synod::test_support SLOW *.SkipsReadsThatExpiredInQueue)
synod_test(kv_service_test SOURCES kv_service_test.cc DEPS synod::api_test_node)
synod_test(lease_service_test SOURCES lease_service_test.cc DEPS synod::api_test_node)
synod_test(large_responses_test SOURCES large_reads_test.cc large_responses_test.cc
  DEPS synod::api_test_node synod::reference_model)
synod_test(client_server_test SOURCES client_server_test.cc
  DEPS synod::api_test_node synod::test_stubs)
synod_test(maintenance_service_test SOURCES maintenance_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(member_service_test SOURCES member_service_test.cc DEPS synod::api_test_node)
synod_test(misbehaving_clients_test SOURCES misbehaving_clients_test.cc
  DEPS synod::api_test_node synod::test_http2)
synod_test(raw_requests_test SOURCES outcomes_test.cc raw_requests_test.cc
  DEPS synod::api_test_node synod::test_http2)
synod_test(snapshot_service_test SOURCES snapshot_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(watch_service_test SOURCES watch_service_test.cc DEPS synod::api_test_node)
synod_test(lock_service_test SOURCES lock_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(election_service_test SOURCES election_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(range_stream_test SOURCES range_stream_test.cc DEPS synod::api_test_node)
synod_test(change_waits_test SOURCES change_waits_test.cc DEPS synod::api_test_node)
synod_test(write_queue_test SOURCES read_gate_test.cc write_queue_test.cc write_scheduler_test.cc
  DEPS synod::api_test_node)
synod_test(usage_observer_test SOURCES shard/usage_observer_test.cc DEPS synod::api)
synod_test(history_calls_test SOURCES store/history_calls_test.cc
  DEPS synod::api synod::memory_engine)
synod_test(load_service_test SOURCES store/load_report_test.cc store/load_service_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support)
