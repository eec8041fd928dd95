# Whose turn it is at a lock; the simulator asks, too.
synod_library(candidates SOURCES locks/candidates.cc DEPS synod::kv)

# The client port: etcd's services, the cluster view, health and reflection.
synod_library(api
  SOURCES
    admitted_call.cc call.cc call_writes.cc client_server.cc cluster_service.cc error_table.cc
    etcd_codec.cc kv_service.cc large_reads.cc lease_service.cc maintenance_service.cc read_gate.cc
    reflection_service.cc snapshot_service.cc startup_gate.cc write_queue.cc write_scheduler.cc
    auth/auth_service.cc auth/credentials.cc auth/passwords.cc auth/revocation_monitor.cc
    auth/signing_key.cc auth/tokens.cc
    locks/candidacy.cc locks/election_service.cc locks/lock_service.cc
    locks/waiting_call.cc
    status/health_service.cc status/status_feed.cc status/view_service.cc
    watch/change_waits.cc watch/watch_service.cc watch/watch_stream.cc
  DEPS synod::base synod::grpc_service synod::group synod::kv synod::protos synod::watch
    absl::synchronization absl::time
  PRIVATE_DEPS synod::backup synod::candidates synod::member_codec synod::url
    nlohmann_json::nlohmann_json OpenSSL::Crypto crypt)
synod_inline_more(synod_api)
