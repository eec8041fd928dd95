# Protobuf encoding of Paxos messages. It does not depend on gRPC, so the simulator can use it.
synod_library(peer_codec
  SOURCES codec/peer_codec.cc
  DEPS synod::paxos synod::protos)

# Protobuf encoding of members and membership changes.
synod_library(member_codec
  SOURCES codec/member_codec.cc
  DEPS synod::base synod::group synod::protos absl::status absl::statusor
  PRIVATE_DEPS synod::url)

# Connections and RPCs between members.
synod_library(peers
  SOURCES
    dialed_connection.cc hello.cc peer_connection.cc peer_link.cc
    peer_server.cc peer_service.cc peer_transport.cc
    join_call.cc peer_calls.cc transport_client.cc codec/frame_checksum.cc
  DEPS
    synod::group synod::grpc_service synod::kv synod::paxos synod::protos synod::tls synod::url
    absl::status absl::statusor absl::synchronization absl::time
  PRIVATE_DEPS synod::member_codec synod::peer_codec PkgConfig::xxhash)
