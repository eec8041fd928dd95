# The deterministic cluster simulator. It runs a whole cluster on one thread in virtual time.
synod_library(sim_cluster
  SOURCES
    cluster.cc liveness_oracle.cc phases.cc
    checks/coverage_tracker.cc checks/linearizer.cc checks/observer.cc checks/serialize_result.cc
    checks/shadow_acceptor.cc checks/witness.cc
    clients/balancer.cc clients/balancer_calls.cc clients/barriers.cc
    clients/client.cc clients/deliver.cc clients/lease_holder.cc clients/proxied_watch.cc
    clients/watcher.cc
    faults/fault.cc faults/nemesis.cc faults/operator.cc faults/swarm.cc
    node/bug.cc node/core_bugs.cc node/node.cc node/node_bugs.cc node/node_peers.cc
    node/node_requests.cc node/node_snapshot.cc node/node_storage.cc node/node_watch.cc
    node/faulty_engine.cc node/node_repair.cc node/observed_core.cc node/repair_checks.cc
    node/snapshot_stream.cc
    world/coverage.cc world/disk.cc world/event_loop.cc world/message_trace.cc world/network.cc
    world/process.cc world/shard_coverage.cc world/trace.cc world/workers.cc world/world.cc
  DEPS synod::common synod::balancer synod::memory_engine synod::kv synod::paxos synod::cluster
    synod::api synod::fault_env synod::reference_model synod::storage synod::watch
    synod::node synod::sharding_protocol absl::any_invocable absl::synchronization
  PRIVATE_DEPS PkgConfig::xxhash synod::peer_codec synod::protos
    synod::scenario_format)
synod_library(sim
  SOURCES
    run.cc seed_files.cc shrink.cc sweep.cc sharding/key_history.cc sharding/log_checker.cc
    sharding/shard.cc sharding/shard_api.cc sharding/shard_balancer.cc sharding/shard_bugs.cc
    sharding/shard_nemesis.cc sharding/shard_network.cc sharding/shard_operator.cc
    sharding/shard_watch.cc sharded_run.cc sharding/workload.cc
  DEPS synod::sim_cluster
  PRIVATE_DEPS synod::api synod::common synod::sharding_calls)
# GCC reports the inactive alternative of a moved std::variant as uninitialized.
foreach(library synod_sim_cluster synod_sim)
  target_compile_options(${library} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
endforeach()

synod_binary(synod-sim SOURCES main.cc
  DEPS synod::allocator synod::commit synod::next_version synod::sim synod::common)

# Enumerates combinations of storage corruption on three nodes (docs/internals/testing.md).
synod_library(corruption_matrix
  SOURCES
    corruption/corruption_case.cc corruption/corruption_disk.cc corruption/corruption_matrix.cc
  DEPS synod::common synod::paxos synod::scenarios synod::storage)
synod_binary(synod-corruption-matrix
  SOURCES corruption/corruption_main.cc DEPS synod::corruption_matrix synod::common)

# synod_sim_test(NAME PROGRAM argument ... [PROPERTIES name value ...])
# Defines a test that only tests/run.sh --full runs.
function(synod_sim_test name program)
  synod_command_test(${name} BUILD ${program} LABELS sim full TIMEOUT 900
    COMMAND ${program} ${ARGN})
endfunction()

synod_sim_test(sim_corruption_matrix synod-corruption-matrix LABELS release)
# Injects a bug that treats unreadable log records as if they had never been written. The corruption
# matrix must report the result as unsafe.
synod_sim_test(sim_corruption_matrix_injected synod-corruption-matrix --forget --until-failure
  PROPERTIES PASS_REGULAR_EXPRESSION "unsafe: 1:")

synod_test(sim_test
  SOURCES checks/checks_test.cc checks/linearizer_test.cc schedule_test.cc sim_test.cc
  DEPS synod::next_version synod::sim LABELS sim)

# Verifies that a sweep reports a violation with exit code 1, which no crash or usage error has.
synod_command_test(sim_canary BUILD synod-sim LABELS sim
  COMMAND sh -c "\"$0\" \"$@\" && exit 1 || test $? = 1"
    $<TARGET_FILE:synod-sim> --seeds 1-20 --until-failure --bug reply-before-sync)

# Uses a different range of seeds on every run and prints that range. tests/release.sh runs more.
synod_command_test(sim_short BUILD synod-sim LABELS sim COMMAND synod-sim --random 30 --jobs 1)
synod_command_test(sim_sharded_short BUILD synod-sim LABELS sim
  COMMAND synod-sim --sharded --random 10 --jobs 1)
synod_sim_test(sim_random synod-sim --random 100 --jobs 1)
synod_sim_test(sim_sharded_random synod-sim --sharded --random 40 --jobs 1)
synod_sim_test(sim_sharded_coverage synod-sim --sharded --seeds 1-190 --jobs 1 --coverage)

# See seed_files.h. To replace outdated seeds, add --update to these two commands.
synod_sim_test(sim_regressions
  synod-sim --regression-seeds ${CMAKE_CURRENT_SOURCE_DIR}/regression_seeds.txt)
synod_command_test(sim_bugs BUILD synod-sim LABELS bugs TIMEOUT 900
  COMMAND synod-sim --bug-seeds ${CMAKE_CURRENT_SOURCE_DIR}/bug_seeds.txt)

# A minimized fault schedule passes with the unmodified code and violates RULE if BUG is injected.
function(synod_schedule_test bug rule seed)
  set(replay synod-sim --seed ${seed} --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/${bug}.txt)
  synod_sim_test(sim_schedule_${bug} ${replay})
  synod_sim_test(sim_schedule_${bug}_injected ${replay} --bug ${bug}
    PROPERTIES PASS_REGULAR_EXPRESSION "FAILED: (node [0-9]+: )?${rule}: ")
endfunction()
synod_schedule_test(durable-early L3 12)
synod_schedule_test(lowest-vote-wins O1 149)
synod_schedule_test(reuse-ballot O6 12)
synod_schedule_test(truncate-after-swap S1 6)

# Regression test: a delayed cluster view must not make a balancer treat a dead node as alive.
synod_sim_test(sim_schedule_late-view synod-sim --seed 765381155919 --coverage
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/late-view.txt
  PROPERTIES PASS_REGULAR_EXPRESSION "[1-9][0-9]*  view arrived over a second after its node died"
    FAIL_REGULAR_EXPRESSION FAILED)

# A transaction reads too many large values to return them inline.
synod_sim_test(sim_deferred_read synod-sim --seed 904033078482)

# A move resumes a watcher at a revision that a shard has used without the root.
synod_sim_test(sim_watcher_moves_into_unordered_span synod-sim --sharded --seed 953169050085)

# A snapshot must not replace the only good copy of a value while reads of that copy fail.
synod_sim_test(sim_unreadable_last_copy synod-sim --seed 853438322053)

synod_sim_test(sim_schedule_damaged-leader synod-sim --seed 561658895306
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/damaged-leader.txt)
synod_sim_test(sim_schedule_only-empty-voter-intact synod-sim --seed 73999444741
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/only-empty-voter-intact.txt)
synod_sim_test(sim_schedule_only-stale-voter-intact synod-sim --seed 466361346739
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/only-stale-voter-intact.txt)
synod_sim_test(sim_schedule_unreadable-control-file synod-sim --seed 561658897647
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/unreadable-control-file.txt)
