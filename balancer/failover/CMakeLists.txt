# The protocol logic that hides node failures from clients: the attempts of a call, sessions for
# exactly-once writes, and the resumption of streams. This library performs no I/O.
synod_library(failover
  SOURCES
    call_result.cc call_state_machine.cc message_splitter.cc resumable_stream.cc resumers.cc
    delivered_prefix.cc session_pool.cc shard_key.cc shard_route.cc watch_multiplexer.cc
    watch_resumer.cc
  DEPS synod::etcd synod::grpc_text synod::http synod::policies synod::shard_map synod::view
    absl::function_ref absl::strings
  PRIVATE_DEPS synod::grpc_service synod::grpc_text synod::protos PkgConfig::xxhash)
