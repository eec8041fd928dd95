# The replication pipeline of one Paxos group. Threads, the clock, the disk and the network are
# injected, so the simulator runs this same code. The production workers are in node/threads.h.
synod_library(group
  SOURCES
    requests/completion_pool.cc apply/applied_state.cc apply/applier.cc driver.cc group.cc inbox.cc log_writer.cc metrics.cc
    requests/pending_table.cc requests/read_batcher.cc recovery.cc snapshot/snapshot_store.cc snapshot/catch_up_sender.cc
    leader/compactor.cc leader/corruption_checker.cc leader/leader_tasks.cc leader/lease_expiry_queue.cc
    leader/lessor.cc
  DEPS
    synod::base synod::kv synod::log synod::metrics synod::paxos synod::storage
    absl::any_invocable absl::btree absl::function_ref absl::span absl::synchronization
    prometheus-cpp::core)
synod_inline_more(synod_group)
