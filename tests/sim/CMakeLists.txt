# The deterministic cluster simulator: whole clusters in one thread and virtual time.
synod_library(sim
  SOURCES
    run.cc sweep.cc
    checks/census.cc checks/coverage.cc checks/kv_model.cc checks/linearizer.cc checks/observer.cc
    checks/shadow_acceptor.cc checks/spotter.cc checks/witness.cc
    clients/balancer.cc clients/balancer_calls.cc clients/barriers.cc clients/client.cc
    clients/deliver.cc clients/lease_holder.cc clients/watcher.cc
    faults/bug.cc faults/bug_table.cc faults/fault.cc faults/nemesis.cc faults/operator.cc
    faults/shrink.cc faults/swarm.cc
    node/core_bugs.cc node/node.cc node/node_bugs.cc node/node_requests.cc node/node_snapshot.cc
    node/node_storage.cc node/node_watch.cc node/observed_core.cc node/snapshot_giver.cc
    node/snapshot_taker.cc
    world/disk.cc world/disk_damage.cc world/event_loop.cc world/message_trace.cc world/network.cc
    world/process.cc world/trace.cc world/workers.cc world/world.cc
  DEPS synod::base synod::control_core synod::memory_engine synod::kv synod::paxos synod::group
    synod::candidates synod::storage synod::watch
    absl::any_invocable absl::synchronization
  PRIVATE_DEPS PkgConfig::xxhash synod::peer_codec synod::scenario_words)

synod_binary(synod-sim SOURCES main.cc DEPS synod::allocator synod::sim synod::config)

# Every combination of damage to three nodes (docs/testing.md).
synod_library(corruption_matrix
  SOURCES
    corruption/corruption_case.cc corruption/corruption_disk.cc corruption/corruption_matrix.cc
  DEPS synod::base synod::paxos synod::scenarios synod::storage)
synod_binary(synod-corruption-matrix
  SOURCES corruption/corruption_main.cc DEPS synod::corruption_matrix synod::config)

add_test(NAME sim_corruption_matrix COMMAND synod-corruption-matrix)
# It must see what a log does wrong that takes the unreadable for never written.
add_test(NAME sim_corruption_matrix_of_forgetful COMMAND synod-corruption-matrix
  --forget --until-wrong)
set_tests_properties(sim_corruption_matrix_of_forgetful PROPERTIES
  PASS_REGULAR_EXPRESSION "unsafe: 1:")
set_tests_properties(sim_corruption_matrix sim_corruption_matrix_of_forgetful PROPERTIES
  LABELS sim TIMEOUT 580)

synod_test(sim_checks_test SOURCES checks/checks_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_disk_test SOURCES world/disk_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_linearizer_test SOURCES checks/linearizer_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_schedule_test SOURCES faults/schedule_test.cc DEPS synod::sim LABELS sim)
synod_test(sim_test SOURCES sim_test.cc DEPS synod::sim LABELS sim TIMEOUT 300)

# The canary: a sweep that cannot fail proves nothing, so this one must.
add_test(NAME sim_canary COMMAND synod-sim --seeds 1-20 --bug hide-votes)
set_tests_properties(sim_canary PROPERTIES LABELS sim TIMEOUT 120 WILL_FAIL TRUE)

# Other seeds each time; the output names them.
add_test(NAME sim_random COMMAND synod-sim --random 300)
set_tests_properties(sim_random PROPERTIES LABELS sim TIMEOUT 580)

# The situations of coverage.h, each reached.
add_test(NAME sim_sweep COMMAND synod-sim --seeds 10001-10500 --coverage)
set_tests_properties(sim_sweep PROPERTIES LABELS sim TIMEOUT 580)

# Seeds that found a defect once, each with what it was.
#   1650: a slot that a snapshot covered was handed out after its installation
#   3711: a truncation freed a segment that was lost without a trace, and the slots it had held with it
#   3835: writes were asked of a node that became a voter later
#   3393: the id of a former member was given to a new one
#   1709: the wait for a leader began while a slow disk was still at its syncs
#   4845: zeros in a sector that could not be read passed the scan and failed the read after it
#   3539: a leader was asked for where too few founders could ever vote
#   756356893171: ... and one of those who could had a damaged log
#   132967858082: a majority was healed while a change that made it none waited for a leader
#   590175265011: a wrong read happened to give the bytes that a wrong write had replaced
#   765381153167, 765381155919: a view that a stall had held up made a dead node look alive
#   765381176914: a new leader had to fetch some fifty votes, with room for one or two in a promise
foreach(seed 1650 1709 3393 3539 3711 3835 4845 132967858082 451308266856 590175265011 756356893171
             765381153167 765381155919 765381176914)
  add_test(NAME sim_seed_${seed} COMMAND synod-sim --seed ${seed})
  set_tests_properties(sim_seed_${seed} PROPERTIES LABELS sim TIMEOUT 60)
endforeach()

# Failing schedules that were shrunk to the few faults that matter. Each is clean as the core is, and
# fails with the bug that it was found with.
foreach(shrunk "lowest-vote-wins:225" "reuse-ballot:12" "durable-early:12" "truncate-after-swap:3")
  string(REPLACE ":" ";" shrunk ${shrunk})
  list(GET shrunk 0 bug)
  list(GET shrunk 1 seed)
  set(replay synod-sim --seed ${seed}
      --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/${bug}.txt)
  add_test(NAME sim_schedule_${bug} COMMAND ${replay})
  add_test(NAME sim_schedule_${bug}_injected COMMAND ${replay} --bug ${bug})
  set_tests_properties(sim_schedule_${bug}_injected PROPERTIES
    PASS_REGULAR_EXPRESSION "seed ${seed} FAILED: ")
  set_tests_properties(sim_schedule_${bug} sim_schedule_${bug}_injected PROPERTIES
    LABELS sim TIMEOUT 60)
endforeach()

# A dead node that a late view makes look alive.
add_test(NAME sim_schedule_late-view COMMAND synod-sim --seed 765381155919
  --schedule ${CMAKE_CURRENT_SOURCE_DIR}/schedules/late-view.txt)
set_tests_properties(sim_schedule_late-view PROPERTIES LABELS sim TIMEOUT 60)

# Each injected bug must be found by a check within these seeds.
foreach(bug
    reply-before-sync persisted-before-sync ignore-syncs ignore-directory-syncs
    drop-promise-records drop-learned-records forget-promise forget-votes hide-votes forge-accepted
    reuse-command-ids propose-twice acknowledge-early read-without-quorum read-before-applied
    skip-command durable-early truncate-early
    accept-below-promise promise-below-promise understate-votes watermark-too-high
    promise-too-high teach-too-far teach-no-ops two-values forge-one-vote confirm-any-round
    read-slot-early forget-forwards swap-slots lose-slots vote-at-once same-incarnation
    forget-configurations wider-window install-too-far
    replay-unknown-writes deny-lost-writes latest-view-wins keep-dead-backends
    ignore-min-revision
    reuse-ballot drop-accepted-records ignore-reported-votes non-voter-counts
    accepted-is-chosen
    lose-wake-ups release-before-sync read-old-view
    install-older install-early truncate-after-swap mixed-snapshot lossy-snapshot
    read-below-floor
    end-without-ballot watch-too-late watch-twice progress-too-far forget-request-ids
    renew-in-vain lock-without-session lock-out-of-turn)
  add_test(NAME sim_bug_${bug} COMMAND synod-sim --seeds 1-300 --until-failure --bug ${bug})
  set_tests_properties(sim_bug_${bug} PROPERTIES
    LABELS sim TIMEOUT 580 PASS_REGULAR_EXPRESSION "seed [0-9]+ FAILED: |crashed; replay: ")
endforeach()

# Five more are met in few runs: soon after the first seed of these ranges, or somewhere in them when a
# change of the core has moved it.
foreach(rare "lowest-vote-wins:201-1500" "hide-lost-votes:451-2000" "understate-lost-votes:451-2000"
             "read-after-pause:451-2000" "teach-from-stale-log:1281-3500")
  string(REPLACE ":" ";" rare ${rare})
  list(GET rare 0 bug)
  list(GET rare 1 seeds)
  add_test(NAME sim_bug_${bug} COMMAND synod-sim --seeds ${seeds} --until-failure --bug ${bug})
  set_tests_properties(sim_bug_${bug} PROPERTIES
    LABELS sim TIMEOUT 580 PASS_REGULAR_EXPRESSION "seed [0-9]+ FAILED: |crashed; replay: ")
endforeach()
