add_subdirectory(console)

# The policies are found by a pattern, so that a new one has to be listed only in policy.cc.
file(GLOB policy_sources CONFIGURE_DEPENDS policies/*.cc)

# The data plane and the decisions of the control plane. docs/internals/architecture.md describes the
# directories.
synod_library(balancer
  SOURCES
    view/backend_stats.cc view/completed_calls.cc view/view.cc
    overload/backend_gate.cc overload/concurrency_limit.cc overload/miss_detector.cc
    ${policy_sources}
    failover/call_result.cc failover/call_state_machine.cc failover/route_stage.cc
    proxy/access_log.cc proxy/backend_call.cc proxy/call.cc proxy/call_record.cc
    proxy/call_review.cc proxy/client_state.cc
    proxy/connection_pool.cc proxy/error_response.cc proxy/flow_window.cc proxy/gate_stage.cc
    proxy/generic_call.cc proxy/hedged_relay.cc proxy/plain_relay.cc proxy/request_stages.cc
    proxy/split_stage.cc proxy/stream_shares.cc proxy/worker.cc
    cluster/streams/delivered_prefix.cc cluster/streams/message_splitter.cc
    cluster/streams/resumable_stream.cc cluster/streams/resumers.cc
    cluster/streams/watch_multiplexer.cc cluster/streams/watch_resumer.cc
    cluster/stages/cluster_stage.cc cluster/stages/continuation_stage.cc
    cluster/stages/method_rules.cc cluster/stages/session_pool.cc cluster/stages/session_stage.cc
    cluster/stages/shard_key.cc cluster/stages/shard_route.cc cluster/stages/shard_stage.cc
    cluster/requests/client_urls.cc cluster/requests/internal_call.cc
    cluster/requests/request_stages.cc
    cluster/switch/abandoned_keys.cc cluster/switch/etcd_response_filter.cc
    cluster/switch/switch_evidence.cc cluster/switch/switch_stage.cc
    cluster/switch/switch_tracker.cc
    cluster/client_revisions.cc cluster/cluster_call.cc cluster/cluster_worker.cc
    cluster/held_relay.cc cluster/multiplexed_relay.cc cluster/resumed_relay.cc
    cluster/revision_stage.cc cluster/session_broker.cc
    server/dispatcher.cc server/local_calls.cc server/proxy.cc
    control/core/cluster_map.cc control/core/ejection.cc control/core/load_weights.cc
    control/core/replica_tracker.cc control/core/scoring.cc control/core/settings.cc
    control/core/shard_tracker.cc control/core/silence_detector.cc control/core/view_builder.cc
    control/core/view_updater.cc
    control/core/estimators/error_rate.cc control/core/estimators/latency.cc
    control/core/estimators/long_lived_methods.cc control/core/estimators/method_avoidance.cc
  DEPS synod::common
  PRIVATE_DEPS PkgConfig::xxhash)
synod_raise_inlining_limit(synod_balancer)

# The pools and routes as a file has them, and what they mean for a call. synodctl uses these too.
synod_library(routing_config
  SOURCES
    config/file_routing.cc config/pool_options.cc config/route_options.cc config/stored_routes.cc
    control/system_resolve.cc explain/call_explanation.cc
  DEPS synod::balancer
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

# The backend monitors, the control loop, the admin listeners and the configuration. Only these
# sources need the headers of the gRPC library.
synod_library(control
  SOURCES
    control/backend_monitor.cc control/control.cc control/control_loop.cc
    control/evidence_collector.cc control/fallback_address.cc control/health_checker.cc
    control/core/backend_selection.cc control/core/registration.cc control/core/registry_state.cc
    control/pool_overrides.cc control/prefix_watch.cc control/settings_follower.cc
    control/shared_overrides.cc control/store_connection.cc
    control/from_proto.cc control/registry_watcher.cc control/shard_controls.cc control/timeline.cc
    admin/admin_actions.cc admin/admin_server.cc admin/console_controls.cc admin/console_data.cc
    admin/metrics.cc admin/route_report.cc admin/state.cc admin/status_handlers.cc
    admin/balancer_list.cc admin/override_edits.cc admin/routes_update.cc admin/settings_editor.cc
    admin/traffic_history.cc
    config/admin_trust.cc config/options.cc
    pool_set.cc running_config.cc
  DEPS synod::balancer synod::grpc_credentials synod::routing_config synod::stubs
  PRIVATE_DEPS
    synod::console gRPC::grpc++_reflection gRPC::grpcpp_channelz nlohmann_json::nlohmann_json)

synod_binary(synod-balancer SOURCES main.cc DEPS synod::allocator synod::commit synod::control)
