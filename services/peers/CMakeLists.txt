# Paxos messages as protobuf; no gRPC service, so that the simulator can use it.
synod_library(peer_codec
  SOURCES peer_decoder.cc peer_encoder.cc
  DEPS synod::paxos synod::protos)

# Members and their changes as protobuf.
synod_library(member_codec
  SOURCES member_codec.cc
  DEPS synod::base synod::group synod::protos absl::status absl::statusor
  PRIVATE_DEPS synod::url)

# Streams between nodes, and the few calls.
synod_library(peers
  SOURCES
    lease_link.cc peer_calls.cc peer_channel.cc peer_link.cc peer_service.cc peer_transport.cc
  DEPS
    synod::group synod::grpc_service synod::kv synod::paxos synod::tls
    absl::status absl::statusor absl::time gRPC::grpc++
  PRIVATE_DEPS
    synod::member_codec synod::peer_codec synod::stubs synod::url
    absl::synchronization)
