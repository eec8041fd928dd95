# The control plane. The control_core library contains the decision logic and performs no I/O. The
# control library adds the backend monitors, the control loop and the admin listeners. The listeners
# are in balancer/admin, but they are built as part of the control library so that the gRPC headers
# are compiled only once.
synod_library(control_core
  SOURCES
    core/cluster_map.cc
    core/ejection.cc
    core/load_weights.cc
    core/replica_tracker.cc
    core/scoring.cc
    core/settings.cc
    core/shard_tracker.cc
    core/silence_detector.cc
    core/view_builder.cc
    core/view_updater.cc
  DEPS synod::shard_map synod::policies synod::url)

synod_library(control
  SOURCES
    backend_monitor.cc
    control.cc
    evidence_collector.cc
    from_proto.cc
    registry_watcher.cc
    shard_controls.cc
    timeline.cc
    ../admin/admin_actions.cc
    ../admin/admin_server.cc
    ../admin/console_controls.cc
    ../admin/console_data.cc
    ../admin/metrics.cc
    ../admin/state.cc
    ../admin/status_handlers.cc
    ../admin/traffic_history.cc
  DEPS synod::control_core synod::diagnosis synod::proxy synod::log synod::etcd_http synod::metrics synod::stubs
  PRIVATE_DEPS
    synod::console
    synod::gateway_text
    absl::synchronization
    gRPC::grpc++_reflection
    gRPC::grpcpp_channelz
    nlohmann_json::nlohmann_json
    Threads::Threads)
