# The subdirectories mirror services/api. The tests at the top level cover the server as a whole.
synod_test_library(api_test_node
  SOURCES support/range_hold.cc support/request_queue.cc support/test_node.cc
  DEPS synod::api synod::kv synod::memory_engine synod::sharding_calls synod::stubs
    absl::synchronization)
synod_test(error_table_test SOURCES wire/error_table_test.cc DEPS synod::api)
synod_test(etcd_codec_test SOURCES wire/etcd_codec_test.cc DEPS synod::api)
synod_test(auth_service_test SOURCES etcd/auth_service_test.cc
  DEPS synod::api_test_node synod::grpc_credentials synod::test_support)
synod_test(admission_test
  SOURCES scheduling/fair_limits_test.cc call/hostile_requests_test.cc call/method_access_test.cc
    auth/revocation_test.cc call/audit_test.cc auth/continuation_test.cc node_limits_test.cc
    etcd/operator_service_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support ZLIB::ZLIB
    synod::next_version)
synod_test(tokens_test SOURCES auth/shared_logins_test.cc auth/tokens_test.cc
  DEPS synod::api_test_node synod::test_support OpenSSL::Crypto)
synod_test(request_id_test SOURCES call/request_id_test.cc DEPS synod::api_test_node)
synod_test(call_test
  SOURCES call/call_test.cc telemetry/request_timing_test.cc telemetry/slow_request_log_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support)
synod_test(abandoned_reads_test SOURCES call/abandoned_reads_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(kv_service_test SOURCES etcd/kv_service_test.cc DEPS synod::api_test_node)
synod_test(lease_service_test SOURCES etcd/lease_service_test.cc DEPS synod::api_test_node)
synod_test(large_responses_test SOURCES scheduling/large_reads_test.cc etcd/large_responses_test.cc
  DEPS synod::api_test_node synod::reference_model)
synod_test(client_server_test SOURCES client_server_test.cc
  DEPS synod::api_test_node synod::test_stubs)
synod_test(maintenance_service_test SOURCES etcd/maintenance_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(member_service_test SOURCES etcd/member_service_test.cc DEPS synod::api_test_node)
synod_test(misbehaving_clients_test SOURCES misbehaving_clients_test.cc
  DEPS synod::api_test_node synod::test_http2)
synod_test(raw_requests_test SOURCES call/outcomes_test.cc call/raw_requests_test.cc
  DEPS synod::api_test_node synod::test_http2)
synod_test(snapshot_service_test SOURCES etcd/snapshot_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(watch_service_test SOURCES watch/watch_service_test.cc DEPS synod::api_test_node)
synod_test(lock_service_test SOURCES locks/lock_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(election_service_test SOURCES locks/election_service_test.cc
  DEPS synod::api_test_node synod::test_support)
synod_test(range_stream_test SOURCES etcd/range_stream_test.cc DEPS synod::api_test_node)
synod_test(change_waits_test SOURCES watch/change_waits_test.cc DEPS synod::api_test_node)
synod_test(write_queue_test
  SOURCES scheduling/read_gate_test.cc scheduling/write_queue_test.cc
    scheduling/write_scheduler_test.cc
  DEPS synod::api_test_node)
synod_test(move_conflict_detector_test SOURCES call/move_conflict_detector_test.cc DEPS synod::api)
synod_test(history_calls_test SOURCES store/history_calls_test.cc
  DEPS synod::api synod::memory_engine)
synod_test(load_service_test SOURCES store/load_report_test.cc store/load_service_test.cc
  DEPS synod::api_test_node synod::common synod::test_http2 synod::test_support)
