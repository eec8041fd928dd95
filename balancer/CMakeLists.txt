add_subdirectory(console)

# The policies are found by a pattern, so that a new one has to be listed only in policy.cc.
file(GLOB policy_sources CONFIGURE_DEPENDS policies/*.cc)

# The data plane and the decisions of the control plane. Only proxy/ performs I/O.
#
#   view/           the immutable routing view and the statistics of each backend
#   overload/       limits on the calls in flight and on the rate of calls
#   policies/       balancing policies and routing
#   failover/       retries, sessions for exactly-once writes, and the resumption of streams
#   sharding/       routes calls and watchers to the shards of a cluster
#   proxy/          forwards HTTP/2 frames between clients and backends
#   control/core/   turns health reports and statistics into the next view
synod_library(balancer
  SOURCES
    view/backend_stats.cc view/completed_calls.cc view/view.cc
    overload/backend_gate.cc overload/concurrency_limit.cc overload/miss_detector.cc
    ${policy_sources}
    failover/call_result.cc failover/call_state_machine.cc failover/cluster_failover.cc
    failover/delivered_prefix.cc
    failover/message_splitter.cc failover/resumable_stream.cc failover/resumers.cc
    failover/session_pool.cc failover/watch_resumer.cc
    sharding/shard_key.cc sharding/shard_route.cc sharding/shard_router.cc
    sharding/watch_multiplexer.cc
    proxy/access_log.cc proxy/backend_call.cc proxy/call.cc proxy/call_metadata.cc
    proxy/abandoned_keys.cc proxy/client_urls.cc
    proxy/cluster_call.cc proxy/connection_pool.cc proxy/etcd_leg.cc proxy/flow_window.cc
    proxy/forwarded_call.cc proxy/generic_call.cc proxy/internal_call.cc
    proxy/local_calls.cc proxy/proxy.cc proxy/repeatable_call.cc proxy/resumable_call.cc
    proxy/session_broker.cc proxy/stream_shares.cc proxy/switch_evidence.cc
    proxy/switch_tracker.cc proxy/watch_call.cc proxy/worker.cc
    control/core/cluster_map.cc control/core/ejection.cc control/core/load_weights.cc
    control/core/replica_tracker.cc control/core/scoring.cc control/core/settings.cc
    control/core/shard_tracker.cc control/core/silence_detector.cc control/core/view_builder.cc
    control/core/view_updater.cc
    control/core/estimators/error_rate.cc control/core/estimators/latency.cc
    control/core/estimators/long_lived_methods.cc control/core/estimators/method_avoidance.cc
  DEPS synod::common
  PRIVATE_DEPS PkgConfig::xxhash)
synod_raise_inlining_limit(synod_balancer)

# The backend monitors, the control loop, the admin listeners and the configuration. Only these
# sources need the headers of the gRPC library.
synod_library(control PROFILE light
  SOURCES
    control/backend_monitor.cc control/control.cc control/control_loop.cc
    control/evidence_collector.cc control/fallback_address.cc control/health_checker.cc
    control/core/backend_selection.cc control/core/registration.cc control/core/registry_state.cc
    control/prefix_watch.cc
    control/from_proto.cc control/registry_watcher.cc control/shard_controls.cc control/timeline.cc
    admin/admin_actions.cc admin/admin_server.cc admin/console_controls.cc admin/console_data.cc
    admin/metrics.cc admin/route_report.cc admin/state.cc admin/status_handlers.cc
    admin/traffic_history.cc
    config/options.cc config/pool_options.cc config/route_options.cc pool_set.cc
  DEPS synod::balancer synod::grpc_credentials synod::stubs
  PRIVATE_DEPS
    synod::console gRPC::grpc++_reflection gRPC::grpcpp_channelz nlohmann_json::nlohmann_json)

synod_binary(synod-balancer SOURCES main.cc DEPS synod::allocator synod::commit synod::control)
