// The interface through which the API serves client requests. Implemented by LocalMember and faked
// in tests.
//
// Thread safety: all methods may be called from any thread. Each `done` callback runs exactly once,
// on one of the threads that the node dedicates to such callbacks. A callback may read from the
// store if the read is quick.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_BACKEND_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_BACKEND_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/requests/outcome.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/interface/lease_query.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/node_status.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/state_machine.h"

namespace synod::cluster {

struct DatabaseSize {
  uint64_t bytes = 0;
  uint64_t in_use_bytes = 0;
};

// Outcome of a leadership transfer.
enum class TransferOutcome : uint8_t {
  kDone,           // The transferee is now the leader.
  kNotLeader,      // This member is not, or is no longer, the leader.
  kBadTransferee,  // The transferee is not a voting member.
  kTimeout,        // The transferee did not take over in time.
};

class Sharding;

class Backend {
 public:
  using TransferCallback = std::function<void(TransferOutcome)>;

  virtual ~Backend() = default;

  // Proposes `command`, forwarding it to the leader if necessary. `done` runs once this replica has
  // applied the command. If that has not happened by `deadline`, `done` receives a failure.
  // Precondition: the request is valid and within the size limit.
  void Propose(kv::Command command, MonotonicTime deadline, group::ProposeCallback done) {
    ProposeWithOptions(std::move(command), deadline, std::move(done), {});
  }
  virtual void ProposeWithOptions(kv::Command command, MonotonicTime deadline,
                                  group::ProposeCallback done, group::ProposeOptions options) = 0;

  // Runs `done` once View() reflects every write that any member acknowledged before
  // AwaitReadable() was called. Returns the read round, for a lookup in timeline(). Unlike other
  // callbacks, `done` runs on a replication thread, or on the calling thread if the read is
  // rejected. It must do no more than brief bookkeeping and notifying another thread.
  virtual uint64_t AwaitReadable(MonotonicTime deadline, group::ReadCallback done) = 0;

  // Queries or renews a lease on the leader. `done` runs no later than `deadline`, and possibly on
  // the calling thread. A grant ID must come from a linearizable read for the same request.
  virtual void QueryLease(const LeaseQuery& query, MonotonicTime deadline,
                          LeaseOutcomeCallback done) = 0;

  // Submits a membership change to the leader. `done` runs once the leader has applied or rejected
  // the change. If that has not happened by `deadline`, `done` receives a failure. Precondition: if
  // the change has a list of peer URLs, the list is nonempty and well-formed.
  virtual void ChangeMembers(MemberChange change, MonotonicTime deadline,
                             MemberChangeCallback done) = 0;

  // Transfers leadership to `transferee`. This member must be the leader.
  virtual void MoveLeader(NodeId transferee, MonotonicTime deadline, TransferCallback done) = 0;

  // Returns the latest applied state, which is sufficient for serializable reads.
  virtual std::shared_ptr<const kv::ReadView> View() const = 0;

  // Checks a request against the local state (see StateMachine::Precheck). Returns an error if an
  // active alarm blocks the request, or if the request requires a user but has none. Returns kNone
  // otherwise.
  virtual kv::Error CheckAdmission(const kv::Request& request,
                                   const kv::CommandHeader& header) const = 0;

  // Reclaims the disk space used by deleted data in this member's database. This may take minutes.
  // Completes with Cancelled soon after `*cancel` becomes true. Requests that wait together share
  // one run.
  virtual void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                          std::function<void(absl::Status)> done) = 0;

  // Returns null if this member cannot reach other shards, which happens only in tests.
  virtual Sharding* sharding() { return nullptr; }

  virtual NodeStatus Status() const = 0;

  // Returns whether a leader is known. Unlike Status(), cheap enough to call for every request.
  virtual bool has_leader() const = 0;

  // Returns whether the state is damaged, or has not been verified since a read failed. Cheap
  // enough to call for every request.
  virtual bool may_be_damaged() const { return false; }

  // Returns the timing of recent requests.
  virtual const group::Timeline& timeline() const = 0;

  // Returns the database size. This method is expensive, because the storage engine inspects all of
  // its files.
  virtual DatabaseSize Size() const = 0;

  // Returns the round of the current Paxos ballot, which is reported as etcd's raft_term. Cheap
  // enough to call for every response header.
  virtual uint64_t ballot_round() const = 0;

  // Sets the callback that runs whenever the membership, leader or role may have changed. The
  // callback must not block. Pass null to remove it. Once this method returns, the previous
  // callback is never called again.
  virtual void SetStatusChangeCallback(std::function<void()> callback) = 0;

  // Like SetStatusChangeCallback(), but the callback runs whenever View() may have advanced.
  virtual void SetApplyCallback(std::function<void()> callback) = 0;

  // Returns the node's current time. All deadlines in this interface use this clock.
  virtual MonotonicTime Now() const = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_BACKEND_H_
