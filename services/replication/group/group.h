// The local replica of the Paxos group, including its consensus core, its state machine and its
// pending requests.
//
//   clients --commands, reads--> inbox --> driver --records--> log writer
//   peers --------messages-----> inbox      |  ^                    | after the sync
//                                           |  +---- persisted -----+--> peers
//                                           +--chosen--> applier --> completion pool --> clients
//
// Each arrow is a queue, and each stage has its own workers (threads in production; see
// runtime/worker.h). The driver is the stage that runs the consensus core. Excess load is rejected
// at the start of the pipeline, because later stages cannot reject work.
//
// Thread safety: all methods except Start() and Stop() are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_GROUP_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_GROUP_H_

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/monotonic_time.h"
#include "services/paxos/replica.h"
#include "services/replication/group/pipeline/applier.h"
#include "services/replication/group/pipeline/catch_up_sender.h"
#include "services/replication/group/pipeline/driver.h"
#include "services/replication/group/pipeline/host.h"
#include "services/replication/group/pipeline/inbox.h"
#include "services/replication/group/pipeline/leader_tasks.h"
#include "services/replication/group/pipeline/log_writer.h"
#include "services/replication/group/requests/completion_pool.h"
#include "services/replication/group/requests/outcome.h"
#include "services/replication/group/requests/pending_table.h"
#include "services/replication/group/requests/read_batcher.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/group/runtime/worker.h"
#include "services/store/kv/command/command.h"

namespace synod::group {

class Group final {
 public:
  struct Options {
    NodeId self;
    Driver::Options driver;
    Applier::Options applier;
    // First sequence number for command IDs. Pass a random value, so that the node does not reuse
    // IDs after a restart.
    uint64_t first_sequence = 1;
    size_t completion_worker_count = 1;
    absl::Duration disk_full_retry_interval = absl::Seconds(1);  // See LogWriter.
    // Returns whether the state machine can decode a request. The group never proposes an
    // undecodable request, because every replica would halt when it tried to apply that request.
    bool (*is_decodable)(absl::string_view request) = kv::IsDecodable;
  };

  // All dependencies must outlive the group.
  struct Deps {
    WorkerFactory* workers;
    storage::AcceptorLog* log;
    AppliedState* state;
    Host* host;  // The member that runs this group (see pipeline/host.h).
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // The parts of the recovered state that the group needs.
  struct Recovered {
    Slot truncated_through;                      // Last slot truncated from the log.
    paxos::ConfigurationHistory configurations;  // As of the last applied slot.
  };

  Group(const Options& options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
        Recovered recovered);
  // Stops the workers abruptly, as in a crash. The callbacks of pending requests are not invoked.
  ~Group();

  void Start();
  // Stops all workers and fails pending requests as RejectRequests() does.
  void Stop();

  // Fails all pending and future requests with kStopped.
  void RejectRequests();

  // Proposes a command, forwarding it to the leader if necessary. `done` receives the result once
  // this replica has applied the command. If the command has not been applied by `deadline`, `done`
  // receives a failure. Returns the command ID, or nullopt if the command was rejected immediately.
  // A request that cannot be decoded is rejected with kv::Error::kUndecodable.
  std::optional<paxos::CommandId> Propose(paxos::CommandKind kind, std::string payload,
                                          MonotonicTime deadline, ProposeCallback done,
                                          ProposeOptions options = {});

  // Runs `done` once the local state reflects all writes that had been acknowledged, by any member,
  // when this method was called. Returns the read round (see Timeline), or 0 if the read is
  // rejected.
  uint64_t AwaitReadable(MonotonicTime deadline, ReadCallback done,
                         ReadBatcher::Dispatch dispatch = ReadBatcher::Dispatch::kCompletionPool);

  // Queues messages from peers. Forwarded requests that are damaged or cannot be decoded are
  // dropped, so their clients time out. A message with a damaged value is treated as lost.
  void Receive(std::vector<paxos::Message> messages);
  // Reports that the process of `peer` has probably died (see paxos::Replica::OnPeerDown()).
  void OnPeerDown(NodeId peer) { inbox_.PostPeerDown(peer); }
  void TransferLeadership(NodeId to) { inbox_.PostLeadershipTransfer(to); }
  // Reports the result of Host::FetchSnapshot().
  void OnFetchDone(FetchResult result) { inbox_.PostFetchResult(std::move(result)); }

  // Advances the repair of the log, which includes making the slots through `discard_through`
  // durable in the state and truncating them. Does not block. Call it until the log is repaired.
  void RepairLog(Slot discard_through);

  const Deps& deps() const { return deps_; }
  const Timeline& timeline() const { return timeline_; }
  LeaderTasks& leader_tasks() { return leader_tasks_; }
  LogWriter& log_writer() { return log_writer_; }
  LogRetention& log_retention() { return driver_.log_retention(); }
  uint64_t chosen_bytes() const { return driver_.chosen_bytes(); }
  Applier& applier() { return applier_; }
  const Applier& applier() const { return applier_; }

  // Returns how long the current log write or the current apply operation has been running,
  // whichever is longer.
  absl::Duration stalled_for() const {
    return std::max(log_writer_.stalled_for(), applier_.stalled_for());
  }

  // Updates the metrics that are computed on demand.
  void UpdateMetrics();

 private:
  void OnDurable(LogWriter::DeferredWork work);
  void ReportDamagedCommand(NodeId sender);
  void StopWorkers();

  const Deps deps_;
  bool (*const is_decodable_)(absl::string_view request);
  std::atomic<bool> rejecting_requests_{false};
  Timeline timeline_;
  LogWriter log_writer_;
  PendingTable pending_;  // Must outlive `completions_`, whose callbacks access it.
  CompletionPool completions_;
  ReadBatcher reads_;
  LeaderTasks leader_tasks_;  // Background tasks that run only on the leader.
  const std::unique_ptr<Worker> driver_worker_;
  Inbox inbox_;
  Applier applier_;
  CatchUpSender catch_up_sender_;
  Driver driver_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_GROUP_H_
