# The replication pipeline. Threads, the clock, the disk and the network are injected, so the
# simulator runs the same code as production. In production, the workers run on threads (see
# node/threads.h).
#
#   group.h     connects the stages of the pipeline
#   pipeline/   the stages: inbox, driver, log writer, applier, catch-up sender and leader tasks
#   requests/   client requests that are waiting for a result, and their timing
#   runtime/    workers, mailboxes, ticks and metrics
synod_library(group
  SOURCES
    group.cc recovery.cc
    pipeline/applied_state.cc pipeline/applier.cc pipeline/catch_up_sender.cc pipeline/driver.cc
    pipeline/inbox.cc pipeline/leader_tasks.cc pipeline/log_retention.cc pipeline/log_writer.cc
    requests/completion_pool.cc requests/pending_table.cc requests/read_batcher.cc
    requests/timeline.cc runtime/metrics.cc pipeline/snapshot_store.cc
  DEPS
    synod::common synod::kv synod::paxos synod::storage
    absl::any_invocable absl::btree absl::function_ref absl::inlined_vector absl::span
    absl::synchronization prometheus-cpp::core)
synod_raise_inlining_limit(synod_group)
