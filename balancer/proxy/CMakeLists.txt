# The data plane, which forwards HTTP/2 frames between clients and backends.
synod_library(proxy
  SOURCES
    backend_call.cc
    connection_pool.cc
    call.cc
    call_metadata.cc
    flow_window.cc
    forwarded_call.cc
    internal_call.cc
    local_calls.cc
    access_log.cc
    proxy.cc
    repeatable_call.cc
    resumable_call.cc
    session_broker.cc
    stream_shares.cc
    watch_call.cc
    worker.cc
  DEPS
    synod::base synod::etcd synod::failover synod::view synod::policies synod::http synod::grpc_text
    absl::flat_hash_map absl::inlined_vector absl::statusor absl::strings Threads::Threads
  PRIVATE_DEPS synod::gateway_text synod::grpc_service synod::protos)
