// What the gRPC adapters need of the node they serve; services/node implements it, tests fake it.
//
// Thread-safety: every method from any thread. Callbacks run exactly once, on the node's threads
// for answers, where a short read is welcome.
#ifndef SYNOD_SERVICES_API_BACKEND_H_
#define SYNOD_SERVICES_API_BACKEND_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/group/leader/lease_query.h"
#include "services/group/requests/member_change.h"
#include "services/group/requests/outcome.h"
#include "services/kv/command/command.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"

namespace synod::api {

struct LoadReport {
  double cpu_utilization = -1;
  double requests_per_second = 0;
  double errors_per_second = 0;
  uint32_t requests_in_flight = 0;
};

// A consistent-enough copy for Status, view streams and response headers.
struct NodeStatus {
  ClusterId cluster;
  ClusterUuid cluster_uuid = {};  // nil until the node has learned it; then it never changes
  NodeId self;
  std::string name;
  std::vector<group::Member> members;  // ascending by id
  uint64_t configuration_version = 0;  // rises with each change of the members; 0: none known yet
  NodeId leader;                       // NodeId() when unknown
  uint64_t ballot_round = 0;           // etcd's raft_term
  NodeId ballot_node;
  bool leading = false;  // and may serve
  Slot chosen;
  Slot applied;
  absl::Duration quorum_contact_age;
  absl::Duration stalled_for;        // how long log or state machine have been at one piece of work
  uint64_t db_size_quota_bytes = 0;  // zero: none
  LoadReport load;
};

struct DatabaseSize {
  uint64_t bytes = 0;
  uint64_t in_use_bytes = 0;
};

// How asking this member to pass its leadership on ended.
enum class TransferOutcome : uint8_t {
  kDone,           // the other one leads
  kNotLeader,      // this member does not lead, or not any more
  kBadTransferee,  // no member, or one without a vote
  kTimeout,        // the other one did not take over
};

class Backend {
 public:
  using TransferDone = std::function<void(TransferOutcome)>;

  virtual ~Backend() = default;

  // Proposes on this replica or through its leader; `done` runs when this replica has applied the
  // command, or not later than `deadline` (monotonic) with a failure. Preconditions: the request is
  // valid and within the size limit.
  virtual void Propose(kv::Command command, absl::Duration deadline, group::ProposeDone done) = 0;

  // `done` runs once View() shows every write acknowledged anywhere before this call.
  virtual void AwaitReadable(absl::Duration deadline, group::ReadableDone done) = 0;

  // Asks the leader about a lease, or has it renewed. `done` runs not later than `deadline`.
  virtual void QueryLease(const group::LeaseQuery& query, absl::Duration deadline,
                          group::LeaseDone done) = 0;

  // Changes the members, through the leader if need be; `done` runs when the change has been
  // applied there, was refused, or not later than `deadline` with a failure. Precondition: peer
  // URLs are well-formed and at least one.
  virtual void ChangeMembers(group::MemberChange change, absl::Duration deadline,
                             group::MembersDone done) = 0;

  // Makes `to` the leader, if this member leads.
  virtual void MoveLeader(NodeId to, absl::Duration deadline, TransferDone done) = 0;

  // The newest applied state; enough for serializable reads.
  virtual std::shared_ptr<const kv::ReadView> View() const = 0;

  // What an alarm that this replica knows of has against the command, or that nobody says who asks
  // (StateMachine::Refuses); kNone when nothing.
  virtual kv::Error CheckAdmission(const kv::Request& request,
                                   const kv::CommandHeader& header) const = 0;

  // Gives back to the disk what erased data still takes of this member's database. That may take
  // minutes; Cancelled soon after `*cancel` turns true. FailedPrecondition while another one is
  // under way.
  virtual void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                          std::function<void(absl::Status)> done) = 0;

  virtual NodeStatus Status() const = 0;

  // Asks the engine, which looks through all its files: only for a call that wants to know.
  virtual DatabaseSize Size() const = 0;

  // Cheap: for response headers.
  virtual uint64_t ballot_round() const = 0;

  // Calls `changed` (quick, non-blocking) whenever members, leader or role may have changed, in
  // place of what was given before; null: nothing. What is replaced does not run any more.
  virtual void OnChange(std::function<void()> changed) = 0;

  // The same for whenever View() may show more than before.
  virtual void OnNewState(std::function<void()> applied) = 0;

  // Monotonic time of the node's clock: what deadlines above are measured in.
  virtual absl::Duration Now() const = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_BACKEND_H_
