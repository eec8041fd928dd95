# The data plane, which forwards HTTP/2 frames between clients and backends.
synod_library(proxy
  SOURCES
    backend_pool.cc
    call.cc call_ends.cc
    call_result.cc
    proxy.cc
    stream_shares.cc
    worker.cc
  DEPS
    synod::etcd synod::view synod::policies synod::http synod::grpc_text
    absl::flat_hash_map absl::inlined_vector absl::statusor absl::strings Threads::Threads
  PRIVATE_DEPS synod::gateway_text)
