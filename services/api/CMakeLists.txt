# The client API: etcd's services, the cluster view, health checking and reflection.
synod_library(api
  SOURCES
    client_server.cc reflection_service.cc shard_handlers.cc
    auth/credentials.cc auth/logins.cc auth/passwords.cc auth/shared_logins.cc auth/tokens.cc
    call/admitted_call.cc call/authorizer.cc call/call.cc call/call_audit.cc call/call_deadline.cc
    call/call_load.cc call/scheduled_read.cc call/shard_waits.cc call/write_submitter.cc
    core/environment.cc core/error_table.cc core/large_reads.cc core/phases.cc core/read_gate.cc
    core/load_sketch.cc core/placement_error.cc
    core/etcd_codec.cc core/slow_request_log.cc core/usage_observer.cc
    core/write_scheduler.cc core/write_trace.cc
    etcd/auth_service.cc etcd/cluster_service.cc etcd/extension_service.cc
    etcd/kv_response.cc etcd/kv_service.cc etcd/lease_service.cc etcd/maintenance_service.cc
    etcd/shard_services.cc
    locks/candidates.cc locks/lock_services.cc
    shard/gatherer.cc shard/scan_pages.cc shard/scan_service.cc shard/shard_scan.cc
    shard/sharded_backup.cc
    shard/lease_keys.cc shard/read_placement.cc
    status/health_service.cc status/view_service.cc
    store/history_calls.cc
    store/feed_calls.cc
    store/load_report.cc store/load_service.cc
    store/store_call.cc store/store_reads.cc store/store_service.cc store/usage_call.cc
    watch/change_waits.cc watch/large_revision.cc watch/watch_service.cc watch/watch_stream.cc
  DEPS synod::common synod::group synod::kv synod::protos synod::watch
    absl::synchronization absl::time
  PRIVATE_DEPS synod::etcd_snapshot synod::peer_codec
    nlohmann_json::nlohmann_json OpenSSL::Crypto crypt)
synod_raise_inlining_limit(synod_api)
