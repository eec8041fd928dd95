synod_test(balancer_control_core_test
  SOURCES
    core/cluster_map_test.cc
    core/ejection_test.cc
    core/load_weights_test.cc
    core/settings_test.cc
    core/view_builder_test.cc
    core/view_updater_test.cc
  DEPS synod::balancer)

synod_test_library(test_fake_node SOURCES fake_node.cc
  DEPS synod::stubs synod::common absl::synchronization)
synod_test(balancer_control_test
  SOURCES
    backend_monitor_test.cc control_test.cc fallback_address_test.cc from_proto_test.cc
    registration_test.cc registry_state_test.cc route_options_test.cc routing_model_test.cc
    shard_controls_test.cc
  DEPS synod::control synod::test_fake_node synod::test_http2 synod::test_support)
synod_test(balancer_admin_test
  SOURCES admin_test.cc history_test.cc
  DEPS
    synod::control synod::test_fake_node synod::test_support
    gRPC::grpc++_reflection gRPC::grpcpp_channelz nlohmann_json::nlohmann_json)
