# Protobuf encoding of Paxos messages, members and membership changes.
synod_library(peer_codec SOURCES codec/member_codec.cc codec/peer_codec.cc DEPS synod::group)

# Connections and RPCs between members.
synod_library(peers
  SOURCES
    dialed_connection.cc hello.cc peer_admission.cc peer_connection.cc peer_link.cc
    peer_server.cc peer_service.cc peer_transport.cc
    join_call.cc peer_calls.cc transport_client.cc codec/frame_checksum.cc
  DEPS
    synod::group synod::common synod::kv synod::paxos synod::protos
    absl::status absl::statusor absl::synchronization absl::time
  PRIVATE_DEPS synod::peer_codec PkgConfig::xxhash)
