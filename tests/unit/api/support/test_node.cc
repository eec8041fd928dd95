#include "tests/unit/api/support/test_node.h"

#include <utility>

#include "common/base/check.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/state_machine.h"
#include "tests/support/memory_engine.h"

namespace synod::api {

// Header for internal commands, which skip permission checks.
const kv::CommandHeader kInternalHeader{.member = NodeId(0xa2)};

TestNode::TestNode()
    : engine_(storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value()),
      machine_(kv::StateMachine::Open(engine_.get(), {.clock = &clock_}).value()) {
  {
    absl::MutexLock lock(&mutex_);
    status_.cluster = ClusterId(0xc1);
    status_.cluster_uuid = ClusterUuid(0xc1, 1);
    status_.self = NodeId(0xa1);
    status_.name = "n1";
    status_.members = {{NodeId(0xa1), "n1", {"http://n1:2380"}, {"http://n1:2379"}, false},
                       {NodeId(0xa2), "", {"http://n2:2380"}, {}, true}};
    status_.configuration_version = 3;
    status_.leader = NodeId(0xa1);
    status_.ballot_round = 7;
    status_.ballot_node = NodeId(0xa1);
    status_.is_leader = true;
    status_.db_size_quota_bytes = 8192;
    status_.load.requests_in_flight = 5;
  }
}

void TestNode::UpdateStatus(const std::function<void()>& change) {
  absl::MutexLock lock(&mutex_);
  change();
  if (on_status_change_) on_status_change_();
}

void TestNode::SetLeader(NodeId leader) {
  UpdateStatus([&]() ABSL_NO_THREAD_SAFETY_ANALYSIS {
    status_.leader = leader;
    status_.is_leader = leader == status_.self;
  });
}

void TestNode::SetQuorumContactAge(absl::Duration age) {
  absl::MutexLock lock(&mutex_);  // As in production, this does not run the status callback.
  status_.quorum_contact_age = age;
}

void TestNode::SetStallDuration(absl::Duration duration) {
  absl::MutexLock lock(&mutex_);
  status_.stall_duration = duration;
}

void TestNode::SetMembers(std::vector<cluster::Member> members) {
  UpdateStatus([&]() ABSL_NO_THREAD_SAFETY_ANALYSIS {
    status_.members = std::move(members);
    ++status_.configuration_version;
  });
}

void TestNode::SetMemberOutcome(cluster::MemberOutcome outcome) {
  absl::MutexLock lock(&mutex_);
  member_outcome_ = std::move(outcome);
}

void TestNode::SetTransferOutcome(cluster::TransferOutcome outcome) {
  absl::MutexLock lock(&mutex_);
  transfer_outcome_ = outcome;
}

cluster::MemberChange TestNode::last_member_change() const {
  absl::MutexLock lock(&mutex_);
  return last_member_change_;
}

NodeId TestNode::last_transferee() const {
  absl::MutexLock lock(&mutex_);
  return last_transferee_;
}

kv::CommandHeader TestNode::last_header() const {
  absl::MutexLock lock(&mutex_);
  return last_header_;
}

absl::Duration TestNode::last_proposal_timeout() const {
  absl::MutexLock lock(&mutex_);
  return last_proposal_timeout_;
}

kv::Revision TestNode::Apply(const kv::Request& request) {
  return ApplyAtNextSlot({request, kInternalHeader}).revision;
}

kv::Result TestNode::ApplyAtNextSlot(const kv::Command& command) {
  {
    absl::MutexLock lock(&mutex_);
    last_header_ = command.header;
  }
  absl::StatusOr<std::vector<kv::Result>> results;
  {
    absl::MutexLock lock(&apply_mutex_);
    const std::string bytes = kv::EncodeCommand(command.request, command.header);
    const kv::SlotCommands slot{machine_->applied().next(), {bytes}};
    results = machine_->Apply({slot});
  }
  SYNOD_CHECK(results.ok()) << results.status();
  on_apply_.Call();
  return results->front();
}

void TestNode::ProposeWithOptions(kv::Command command, MonotonicTime deadline,
                                  group::ProposeCallback done, group::ProposeOptions options) {
  {
    absl::MutexLock lock(&mutex_);
    last_proposal_timeout_ = deadline - Now();
    if (options.late_handler != nullptr) {
      apply_late_ = [this, command, handler = *options.late_handler] {
        handler.done({group::Failure::kNone, ApplyAtNextSlot(command)});
      };
    }
  }
  Enqueue(deadline, [this, command = std::move(command),
                     done = std::move(done)](group::Failure failure) {
    ApplyDeferred();
    done(failure == group::Failure::kNone ? group::ProposeOutcome{failure, ApplyAtNextSlot(command)}
                                          : group::ProposeOutcome{failure, {}});
  });
}

void TestNode::ApplyLate() {
  std::function<void()> apply;
  {
    absl::MutexLock lock(&mutex_);
    apply.swap(apply_late_);
  }
  if (apply) apply();
}

void TestNode::ApplyOnNextSync(const kv::Request& request) {
  absl::MutexLock lock(&mutex_);
  deferred_request_ = request;
}

void TestNode::ApplyDeferred() {
  std::optional<kv::Request> deferred;
  {
    absl::MutexLock lock(&mutex_);
    deferred.swap(deferred_request_);
  }
  if (deferred) ApplyAtNextSlot({*deferred, kInternalHeader});
}

uint64_t TestNode::AwaitReadable(MonotonicTime deadline, group::ReadCallback done) {
  Enqueue(deadline, [this, done = std::move(done)](group::Failure failure) {
    ApplyDeferred();
    done(failure);
  });
  return 1;
}

// A renewal returns the granted TTL. Any other query returns that TTL minus one second.
void TestNode::QueryLease(const cluster::LeaseQuery& query, MonotonicTime deadline,
                          cluster::LeaseOutcomeCallback done) {
  Enqueue(deadline, [this, query, done = std::move(done)](group::Failure failure) {
    using Kind = cluster::LeaseResult::Kind;
    const auto lease = kv::FindLease(*machine_->View(), query.id).value();
    if (!lease || (query.grant_id != 0 && query.grant_id != lease->grant_id)) {
      return done({failure, {Kind::kNotFound, 0}});
    }
    done({failure, {Kind::kOk, query.renew ? lease->ttl : lease->ttl - 1}});
  });
}

void TestNode::ChangeMembers(cluster::MemberChange change, MonotonicTime deadline,
                             cluster::MemberChangeCallback done) {
  cluster::MemberOutcome outcome;
  {
    absl::MutexLock lock(&mutex_);
    last_member_change_ = std::move(change);
    outcome = member_outcome_;
  }
  Enqueue(deadline, [outcome = std::move(outcome), done = std::move(done)](group::Failure failure) {
    done(failure == group::Failure::kNone
             ? outcome
             : cluster::MemberOutcome{failure, cluster::MemberRejection::kNone, {}, {}});
  });
}

void TestNode::MoveLeader(NodeId transferee, MonotonicTime deadline, TransferCallback done) {
  cluster::TransferOutcome outcome;
  {
    absl::MutexLock lock(&mutex_);
    last_transferee_ = transferee;
    outcome = transfer_outcome_;
  }
  Enqueue(deadline, [outcome, done = std::move(done)](group::Failure) { done(outcome); });
}

std::shared_ptr<const kv::ReadView> TestNode::View() const {
  return range_hold_.Wrap(machine_->View());
}

kv::Error TestNode::CheckAdmission(const kv::Request& request,
                                   const kv::CommandHeader& header) const {
  return machine_->Precheck(request, header);
}

void TestNode::SetDefragmentStatus(absl::Status status) {
  absl::MutexLock lock(&mutex_);
  defragment_status_ = std::move(status);
}

bool TestNode::is_defragment_canceled() const {
  absl::MutexLock lock(&mutex_);
  return defragment_cancel_flag_ != nullptr && defragment_cancel_flag_->load();
}

void TestNode::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                          std::function<void(absl::Status)> done) {
  absl::Status status;
  {
    absl::MutexLock lock(&mutex_);
    defragment_cancel_flag_ = std::move(cancel);
    status = defragment_status_;
  }
  if (stall_on_next_defragment_.exchange(false)) Stall(true);
  Enqueue(Now() + absl::Seconds(10),
          [status, done = std::move(done)](group::Failure) { done(status); });
}

cluster::NodeStatus TestNode::Status() const {
  absl::MutexLock lock(&mutex_);
  cluster::NodeStatus status = status_;
  status.applied = View()->applied();
  status.chosen = status.applied + 1;
  return status;
}

void TestNode::SetStatusChangeCallback(std::function<void()> callback) {
  absl::MutexLock lock(&mutex_);
  on_status_change_ = std::move(callback);
}

}  // namespace synod::api
