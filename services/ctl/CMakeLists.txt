# The command line: a client like any other, knows the cluster by the wire alone.
synod_library(ctl
  SOURCES
    auth_commands.cc
    balancer_commands.cc
    child_program.cc
    cluster_commands.cc
    completion.cc
    http_get.cc
    json.cc
    kv_commands.cc
    lease_commands.cc
    lock_commands.cc
    long_command.cc
    maintenance_commands.cc
    member_commands.cc
    node_commands.cc
    password.cc
    program.cc
    role_commands.cc
    session.cc
    snapshot_commands.cc
    table.cc
    txn_script.cc
    user_commands.cc
    watch_command.cc
  DEPS synod::base synod::tls absl::status absl::statusor absl::strings absl::time synod::stubs
  PRIVATE_DEPS synod::backup synod::grpc_credentials synod::net synod::node synod::url absl::str_format CLI11::CLI11 nlohmann_json::nlohmann_json)
target_compile_definitions(synod_ctl PRIVATE SYNOD_VERSION="${PROJECT_VERSION}")
# Every command includes CLI11, which is header-only and slow to compile, so this library is always
# a unity build. It waits for the network, so it is not worth optimizing.
set_target_properties(synod_ctl PROPERTIES UNITY_BUILD ON)
target_compile_options(synod_ctl PRIVATE -O0)
synod_binary(synodctl SOURCES main.cc DEPS synod::ctl)
