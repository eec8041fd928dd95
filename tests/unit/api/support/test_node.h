// A single-node Backend that runs the real state machine in memory and supports fault injection.
// Callbacks run on a dedicated thread, as in production.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/base/hook.h"
#include "services/replication/interface/backend.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/state_machine.h"
#include "tests/unit/api/support/range_hold.h"
#include "tests/unit/api/support/request_queue.h"

namespace synod::api {

class TestNode final : public cluster::Backend {
 public:
  // Only tests of upgrades should pass an older version.
  TestNode();

  // These methods make asynchronous requests fail or stall (see request_queue.h).
  void FailWith(group::Failure failure) { requests_.FailWith(failure); }
  void Stall(bool stalled) { requests_.Stall(stalled); }
  bool AwaitStalledRequests(size_t count) { return requests_.AwaitStalledRequests(count); }

  void SetLeader(NodeId leader);
  void SetQuorumContactAge(absl::Duration age);
  void SetStallDuration(absl::Duration duration);  // Only sets NodeStatus::stall_duration.
  void SetMembers(std::vector<cluster::Member> members);

  // Simulates a lagging member: `request` is not applied until the member next syncs with the
  // cluster, that is, until the next call to AwaitReadable() or Propose().
  void ApplyOnNextSync(const kv::Request& request);

  // These methods simulate long scans by blocking range reads (see range_hold.h).
  void HoldRanges(bool held) { range_hold_.Hold(held); }
  bool AwaitHeldRanges(size_t count) { return range_hold_.AwaitBlockedReads(count); }
  size_t ranges_started() const { return range_hold_.started_count(); }
  size_t ranges_held() const { return range_hold_.blocked_count(); }

  // Returns the latest deadline of any request so far.
  MonotonicTime max_deadline() const { return requests_.max_deadline(); }

  // Advances the node's clock by `duration`.
  void Advance(absl::Duration duration) { clock_offset_ms_ += absl::ToInt64Milliseconds(duration); }

  // These methods set the outcome of subsequent membership changes and leadership transfers.
  void SetMemberOutcome(cluster::MemberOutcome outcome);
  void SetTransferOutcome(cluster::TransferOutcome outcome);
  // These methods return the arguments of the most recent ChangeMembers() and MoveLeader() calls.
  cluster::MemberChange last_member_change() const;
  NodeId last_transferee() const;

  // Returns the header of the last applied command.
  kv::CommandHeader last_header() const;

  // These methods return the timeouts of the most recent request and the most recent proposal.
  absl::Duration last_timeout() const { return requests_.last_timeout(); }
  absl::Duration last_proposal_timeout() const;

  // Sets the result of Defragment().
  void SetDefragmentStatus(absl::Status status);
  // Makes the next Defragment() call stall the node, as Stall(true) does. Calling Stall(true) in
  // advance would instead block the linearizable read at the start of the Defragment RPC.
  void StallOnNextDefragment() { stall_on_next_defragment_ = true; }
  // Returns whether the last Defragment() call was canceled.
  bool is_defragment_canceled() const;

  void set_sharding(cluster::Sharding* sharding) { sharding_ = sharding; }

  // Changes to the engine become visible after the next Apply().
  storage::Engine& engine() { return *engine_; }

  // Applies `request` immediately, bypassing fault injection. Returns the resulting revision.
  kv::Revision Apply(const kv::Request& request);
  // Applies the last proposal that had a LateResultHandler, and runs that handler.
  void ApplyLate();

  void ProposeWithOptions(kv::Command command, MonotonicTime deadline, group::ProposeCallback done,
                          group::ProposeOptions options) override;
  uint64_t AwaitReadable(MonotonicTime deadline, group::ReadCallback done) override;
  void QueryLease(const cluster::LeaseQuery& query, MonotonicTime deadline,
                  cluster::LeaseOutcomeCallback done) override;
  void ChangeMembers(cluster::MemberChange change, MonotonicTime deadline,
                     cluster::MemberChangeCallback done) override;
  void MoveLeader(NodeId transferee, MonotonicTime deadline, TransferCallback done) override;
  std::shared_ptr<const kv::ReadView> View() const override;
  kv::Error CheckAdmission(const kv::Request& request,
                           const kv::CommandHeader& header) const override;
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done) override;
  cluster::Sharding* sharding() override { return sharding_; }
  cluster::NodeStatus Status() const override;
  const group::Timeline& timeline() const override { return timeline_; }
  cluster::DatabaseSize Size() const override { return {4096, 1024}; }
  bool has_leader() const override { return static_cast<bool>(Status().leader); }
  uint64_t ballot_round() const override { return 7; }
  void SetStatusChangeCallback(std::function<void()> callback) override;
  void SetApplyCallback(std::function<void()> callback) override {
    on_apply_.Set(std::move(callback));
  }
  MonotonicTime Now() const override {
    return clock_.Monotonic() + absl::Milliseconds(clock_offset_ms_.load());
  }

 private:
  void Enqueue(MonotonicTime deadline, RequestQueue::Work work) {
    requests_.Enqueue(deadline, std::move(work));
  }
  void UpdateStatus(const std::function<void()>& change);
  void ApplyDeferred();  // Applies the request passed to ApplyOnNextSync(), if any.
  kv::Result ApplyAtNextSlot(const kv::Command& command);

  SystemClock clock_;
  const group::Timeline timeline_{NodeId(0xa1)};  // Stays empty, because there is no pipeline.
  std::atomic<cluster::Sharding*> sharding_{nullptr};
  std::atomic<int64_t> clock_offset_ms_{0};
  std::atomic<bool> stall_on_next_defragment_{false};
  std::unique_ptr<storage::Engine> engine_;
  std::unique_ptr<kv::StateMachine> machine_;
  absl::Mutex apply_mutex_;
  Hook on_apply_;
  mutable RangeHold range_hold_;

  mutable absl::Mutex mutex_;
  absl::Status defragment_status_ ABSL_GUARDED_BY(mutex_);
  // Cancellation flag of the last Defragment() call.
  std::shared_ptr<std::atomic<bool>> defragment_cancel_flag_ ABSL_GUARDED_BY(mutex_);
  kv::CommandHeader last_header_ ABSL_GUARDED_BY(mutex_);
  std::optional<kv::Request> deferred_request_ ABSL_GUARDED_BY(mutex_);
  absl::Duration last_proposal_timeout_ ABSL_GUARDED_BY(mutex_);
  std::function<void()> apply_late_ ABSL_GUARDED_BY(mutex_);
  cluster::NodeStatus status_ ABSL_GUARDED_BY(mutex_);
  cluster::MemberOutcome member_outcome_ ABSL_GUARDED_BY(mutex_);
  cluster::TransferOutcome transfer_outcome_ ABSL_GUARDED_BY(mutex_) =
      cluster::TransferOutcome::kDone;
  cluster::MemberChange last_member_change_ ABSL_GUARDED_BY(mutex_);
  NodeId last_transferee_ ABSL_GUARDED_BY(mutex_);
  std::function<void()> on_status_change_ ABSL_GUARDED_BY(mutex_);

  // Declared last, because its destructor completes requests that use the other members.
  RequestQueue requests_{[this] { return Now(); }};
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_
