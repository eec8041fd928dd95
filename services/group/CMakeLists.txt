# One Paxos group at work. No thread, clock, disk or socket but what it is given: the simulator runs
# this very code. `threads` are the production workers.
synod_library(group
  SOURCES
    answers.cc applied_state.cc applier.cc driver.cc group.cc inbox.cc log_writer.cc metrics.cc
    pending_table.cc read_batcher.cc recovery.cc snapshot_store.cc teacher.cc
    leader/compactor.cc leader/comparison.cc leader/leader_duties.cc leader/lease_clock.cc
    leader/lease_keeper.cc
  DEPS
    synod::base synod::kv synod::log synod::metrics synod::paxos synod::storage
    absl::any_invocable absl::btree absl::function_ref absl::span absl::synchronization
    prometheus-cpp::core)
synod_inline_more(synod_group)
