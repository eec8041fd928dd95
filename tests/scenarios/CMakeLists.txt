# Scripted scenarios for small clusters, and the runner that checks their output
# (docs/internals/testing.md).
synod_library(scenario_format SOURCES cluster/format.cc DEPS synod::paxos)

synod_library(scenarios
  SOURCES
    cluster/cluster.cc
    cluster/disk_damage.cc
    cluster/network.cc
    cluster/node.cc
    cluster/node_group.cc
    commands/arguments.cc
    commands/commands.cc
    commands/fault_commands.cc
    commands/inspection_commands.cc
    commands/membership_commands.cc
    runner.cc
    script.cc
  DEPS synod::common synod::fault_env synod::paxos synod::group synod::memory_engine
       synod::scenario_format synod::storage)
target_compile_definitions(synod_scenarios PUBLIC
  SYNOD_SCENARIOS_DIR="${CMAKE_CURRENT_SOURCE_DIR}")

synod_binary(scenarios SOURCES main.cc DEPS synod::scenarios)

synod_test(scenarios_test SOURCES scenarios_test.cc DEPS synod::scenarios LABELS unit scenarios)
synod_test(scenarios_script_test SOURCES script_test.cc DEPS synod::scenarios)
