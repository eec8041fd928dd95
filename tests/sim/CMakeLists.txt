# The deterministic cluster simulator. It runs a whole cluster on one thread in virtual time.
synod_library(sim
  SOURCES
    bug_table.cc liveness_oracle.cc phases.cc run.cc shrink.cc sweep.cc
    checks/coverage_tracker.cc checks/linearizer.cc checks/observer.cc checks/serialize_result.cc
    checks/shadow_acceptor.cc checks/witness.cc
    clients/balancer.cc clients/balancer_calls.cc clients/balancer_sessions.cc clients/barriers.cc
    clients/client.cc clients/deliver.cc clients/lease_holder.cc clients/proxied_watch.cc
    clients/watcher.cc
    faults/fault.cc faults/nemesis.cc faults/operator.cc faults/swarm.cc
    node/bug.cc node/core_bugs.cc node/node.cc node/node_bugs.cc node/node_peers.cc
    node/node_requests.cc node/node_snapshot.cc node/node_storage.cc node/node_watch.cc
    node/observed_core.cc node/snapshot_stream.cc
    world/coverage.cc world/disk.cc world/event_loop.cc world/message_trace.cc world/network.cc
    world/process.cc world/trace.cc world/workers.cc world/world.cc
  DEPS synod::base synod::control_core synod::memory_engine synod::kv synod::paxos synod::cluster
    synod::candidates synod::fault_env synod::reference_model synod::storage synod::watch
    synod::failover absl::any_invocable absl::synchronization
  PRIVATE_DEPS PkgConfig::xxhash synod::grpc_service synod::peer_codec synod::protos
    synod::scenario_format)
# GCC 12 reports the inactive alternative of a moved std::variant as uninitialized.
target_compile_options(synod_sim PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)

synod_binary(synod-sim SOURCES main.cc DEPS synod::allocator synod::commit synod::sim synod::config)

# Enumerates combinations of storage corruption on three nodes (docs/testing.md).
synod_library(corruption_matrix
  SOURCES
    corruption/corruption_case.cc corruption/corruption_disk.cc corruption/corruption_matrix.cc
  DEPS synod::base synod::paxos synod::scenarios synod::storage)
synod_binary(synod-corruption-matrix
  SOURCES corruption/corruption_main.cc DEPS synod::corruption_matrix synod::config)

# synod_sim_test(NAME PROGRAM argument ... [PROPERTIES name value ...])
function(synod_sim_test name program)
  synod_command_test(${name} BUILD ${program} LABELS sim TIMEOUT 580 COMMAND ${program} ${ARGN})
endfunction()

synod_sim_test(sim_corruption_matrix synod-corruption-matrix)
# Injects a bug that treats unreadable log records as if they had never been written. The corruption
# matrix must report the result as unsafe.
synod_sim_test(sim_corruption_matrix_injected synod-corruption-matrix --forget --until-failure
  PROPERTIES PASS_REGULAR_EXPRESSION "unsafe: 1:")

synod_test(sim_checks_test SOURCES checks/checks_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_linearizer_test SOURCES checks/linearizer_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_schedule_test SOURCES schedule_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_test SOURCES sim_test.cc DEPS synod::sim LABELS sim TIMEOUT 300)

# Verifies that the simulator exits with an error when it detects an injected bug.
synod_sim_test(sim_canary synod-sim --seeds 1-20 --bug hide-votes PROPERTIES WILL_FAIL TRUE)

# Uses a different range of seeds on every run and prints that range.
synod_sim_test(sim_random synod-sim --random 300)

# Verifies that every coverage point in coverage.h is reached. Fewer than one seed in a thousand
# makes a downloaded snapshot obsolete. The extra seed is the one for install-older in bug_seeds.txt.
synod_sim_test(sim_sweep synod-sim --seeds 10001-10500 --extra-seed 341 --coverage)

# Regression tests. A seed fixes the parameters and the fault schedule of a run, but the exact events
# change with the code, so a seed may no longer reach its original problem. Each seed once exposed
# the following problem in Synod or in the simulator:
#   1650: a slot covered by a snapshot is delivered after the snapshot is installed
#   3711: truncation drops a segment whose file is missing, and the log forgets which slots
#     were lost with that segment
#   3835: the checker expects a node to complete a write before that node has become a voter
#   3393: the ID of a former member is reused for a new member
#   1709: the checker starts timing an election while a slow disk is still syncing
#   4845: the log scan mistakes an unreadable sector for zeros, and reading the sector later fails
#   3539: the checker expects a leader, but too few of the initial members can ever vote
#   756356893171: same as 3539, and one of the members that can vote has a corrupt log
#   132967858082: a pending membership change turns the repaired nodes into a minority
#   451308266856: the watch checker applies an old leader's lease command that the nodes ignore
#   590175265011: a misdirected read returns old bytes that a misdirected write had replaced
#   765381153167, 765381155919: a delayed cluster view makes a balancer treat a dead node as alive
#   765381176914: a new leader must fetch about 50 votes, and only one or two fit in each
#     Promise message
#   891589649594: a leader waits for a command from an earlier ballot and never expires leases
foreach(seed 1650 1709 3393 3539 3711 3835 4845 132967858082 451308266856 590175265011 756356893171
             765381153167 765381155919 765381176914 891589649594)
  synod_sim_test(sim_seed_${seed} synod-sim --seed ${seed})
endforeach()

# Minimized fault schedules. Each schedule passes with the unmodified code and fails when the
# corresponding bug is injected.
foreach(bug_and_seed "lowest-vote-wins:454" "reuse-ballot:12" "durable-early:12" "truncate-after-swap:3")
  string(REPLACE ":" ";" bug_and_seed ${bug_and_seed})
  list(GET bug_and_seed 0 bug)
  list(GET bug_and_seed 1 seed)
  set(replay synod-sim --seed ${seed}
      --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/${bug}.txt)
  synod_sim_test(sim_schedule_${bug} ${replay})
  synod_sim_test(sim_schedule_${bug}_injected ${replay} --bug ${bug}
    PROPERTIES PASS_REGULAR_EXPRESSION "seed ${seed} FAILED: ")
endforeach()

# Regression test: a delayed cluster view must not make a balancer treat a dead node as alive.
synod_sim_test(sim_schedule_late-view synod-sim --seed 765381155919
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/late-view.txt)

# Every injected bug must be caught. bug_seeds.txt records the first seed that catches each bug, so
# a test normally runs a single seed. If that seed no longer fails, the test tries subsequent seeds,
# which takes longer. To update the file, overwrite it with the output of `synod-sim --bugs`.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS bug_seeds.txt)
file(STRINGS bug_seeds.txt rows)
foreach(row IN LISTS rows)
  string(REPLACE " " ";" row ${row})
  list(GET row 0 bug)
  list(GET row 1 first_seed)
  # A bug that one of the first 100 seeds catches is easy to find. Allow fewer seeds for such a bug,
  # so that the test fails if the bug becomes much harder to find.
  if(first_seed LESS 100)
    math(EXPR last_seed "${first_seed} + 300")
  else()
    math(EXPR last_seed "${first_seed} + 3000")
  endif()
  synod_command_test(sim_bug_${bug}
    COMMAND synod-sim --seeds ${first_seed}-${last_seed} --until-failure --jobs 1 --bug ${bug}
    BUILD synod-sim LABELS bugs TIMEOUT 580
    PROPERTIES PASS_REGULAR_EXPRESSION "seed [0-9]+ FAILED: |crashed. replay: ")
endforeach()
