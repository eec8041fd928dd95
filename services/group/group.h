// One Paxos group at work in this process: its consensus core and state machine, and the calls that
// wait for them.
//
//   clients --commands, reads--> inbox --> driver --records--> log writer (the process')
//   peers --------messages-----> inbox      |  ^                    | after the sync
//                                           |  +---- persisted -----+--> peers
//                                           +--chosen--> applier --results--> answers --> clients
//
// Each arrow is a queue, each box has workers of its own. Where the queues begin, the driver
// refuses what is too much; behind it nothing can be refused.
//
// Thread-safety: all methods from any thread, but for Start and Stop.
#ifndef SYNOD_SERVICES_GROUP_GROUP_H_
#define SYNOD_SERVICES_GROUP_GROUP_H_

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "services/group/apply/applier.h"
#include "services/group/driver.h"
#include "services/group/host.h"
#include "services/group/inbox.h"
#include "services/group/leader/leader_tasks.h"
#include "services/group/log_writer.h"
#include "services/group/requests/completion_pool.h"
#include "services/group/requests/outcome.h"
#include "services/group/requests/pending_table.h"
#include "services/group/requests/read_batcher.h"
#include "services/group/snapshot/catch_up_sender.h"
#include "services/group/worker.h"
#include "services/kv/command/command.h"
#include "services/paxos/replica.h"

namespace synod::group {

class Group final : private LogWriter::Client {
 public:
  struct Options {
    NodeId self;
    Driver::Options driver;
    Applier::Options applier;
    uint64_t first_sequence = 1;  // of command ids: no earlier life of this node used it, or above
    size_t completion_workers = 1;
    // Whether the state machine can decode a request. A chosen request that it cannot decode stops
    // every replica, so such requests are never proposed.
    bool (*is_decodable)(absl::string_view request) = kv::IsDecodable;
  };

  // Outlive the group.
  struct Deps {
    Workers* workers;
    const storage::AcceptorLog* log;
    LogWriter* log_writer;
    AppliedState* state;
    Host* host;
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // What the core was recovered from, as far as the group needs it.
  struct Recovered {
    Slot truncated_through;                      // through where the log is truncated
    paxos::ConfigurationHistory configurations;  // those of the state
  };

  Group(const Options& options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
        Recovered recovered);
  // Like a crash: nobody is told anything.
  ~Group();

  void Start();
  // Ends all work, and fails what clients still wait for as Refuse does.
  void Stop();

  // Fails with kStopped what clients wait for and what they ask from now on.
  void RejectCalls();

  // Proposes on this replica or through its leader; `done` runs when this replica has applied the
  // command, or not later than `deadline` (monotonic) with a failure. The command's id, unless it
  // was refused at once. A request that cannot be decoded gets the result kUndecodable.
  std::optional<paxos::CommandId> Propose(paxos::CommandKind kind, std::string payload,
                                          absl::Duration deadline, ProposeDone done);

  // `done` runs once the state shows every write acknowledged anywhere before this call.
  void AwaitReadable(absl::Duration deadline, ReadableDone done);

  // Queues messages from peers. Drops forwarded requests that cannot be decoded; their callers time
  // out.
  void Receive(std::vector<paxos::Message> messages);
  void TransferLeadership(NodeId to) { inbox_.PostTransfer(to); }
  // Ends Host::Fetch.
  void OnFetchDone(FetchResult result) { inbox_.PostFetchResult(std::move(result)); }

  const Deps& deps() const { return deps_; }
  LeaderTasks& leader_tasks() { return leader_tasks_; }
  Applier& applier() { return applier_; }
  const Applier& applier() const { return applier_; }

  // Brings up to date what is only worth knowing when asked.
  void UpdateMetrics();

 private:
  void OnDurable(LogWriter::Release release) override;
  void StopWorkers();

  const Deps deps_;
  bool (*const is_decodable_)(absl::string_view request);
  std::atomic<bool> rejecting_{false};
  PendingTable pending_;  // answers give memory back to it
  CompletionPool completions_;
  ReadBatcher reads_;
  LeaderTasks leader_tasks_;
  const std::unique_ptr<Worker> driver_worker_;
  Inbox inbox_;
  Applier applier_;
  CatchUpSender catch_up_sender_;
  Driver driver_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_GROUP_H_
