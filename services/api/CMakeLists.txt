# The client API: etcd's services, the cluster view, health checking and reflection.
# client_server.h assembles the services. Each RPC is one function, such as Put() in
# etcd/kv_service.cc.
#
# The services:
#   etcd/         KV, Lease, Cluster, Maintenance and Auth, and Synod's extensions of them
#   locks/        Lock and Election
#   watch/        Watch, and the threads that deliver events
#   store/        Store, which reports usage, history, changes and load
#   balancers/    the settings that balancers share, and their reports
#   status/       health checks, and the stream of the cluster view for balancers
# What they are built on:
#   call/         the life cycle of a call: admission, the stages of reads and writes, the response
#   auth/         passwords, tokens and their expiry
#   scheduling/   the queues in which reads and writes wait for a quorum or for their turn
#   telemetry/    load samples, slow requests and traces
#   wire/         conversions to etcd's messages and errors
synod_library(api
  SOURCES
    client_server.cc reflection_service.cc
    auth/credentials.cc auth/logins.cc auth/passwords.cc auth/shared_logins.cc auth/tokens.cc
    balancers/balancers_service.cc balancers/shared_state.cc
    call/password_work.cc
    call/admitted_call.cc call/authorizer.cc call/call.cc call/call_audit.cc call/call_deadline.cc
    call/call_load.cc call/environment.cc call/move_conflict_detector.cc call/scheduled_read.cc
    call/balancer_directory.cc call/shard_steps.cc call/shard_waits.cc call/write_submitter.cc
    etcd/auth_service.cc etcd/cluster_service.cc etcd/extension_service.cc etcd/kv_response.cc
    etcd/kv_service.cc etcd/lease_service.cc etcd/maintenance_service.cc etcd/standby_service.cc
    locks/candidates.cc locks/lock_services.cc locks/queue_placement.cc locks/queue_wait.cc
    scheduling/large_reads.cc scheduling/read_gate.cc scheduling/write_scheduler.cc
    status/health_service.cc status/view_service.cc
    store/feed_calls.cc store/history_calls.cc store/load_report.cc store/load_service.cc
    store/store_query.cc store/store_reads.cc store/store_service.cc store/usage_call.cc
    telemetry/call_tracer.cc telemetry/load_sketch.cc telemetry/phases.cc
    telemetry/slow_request_log.cc telemetry/write_trace.cc
    watch/change_waits.cc watch/large_revision.cc watch/watch_service.cc watch/watch_stream.cc
    wire/error_table.cc wire/etcd_codec.cc wire/placement_error.cc
  DEPS synod::common synod::etcd_snapshot synod::group synod::kv synod::protos synod::watch
    absl::synchronization absl::time
  PRIVATE_DEPS synod::peer_codec
    nlohmann_json::nlohmann_json OpenSSL::Crypto crypt)
synod_raise_inlining_limit(synod_api)
