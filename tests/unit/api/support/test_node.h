// A Backend over the real state machine in memory: one node that is its own cluster, with switches
// for what goes wrong. Callbacks come from a thread of its own, as in production.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/base/hook.h"
#include "services/api/backend.h"
#include "services/kv/state_machine.h"
#include "services/storage/engine/engine.h"

namespace synod::api {

class TestNode final : public Backend {
 public:
  TestNode();
  ~TestNode() override;

  // Every request from now on fails so; kNone serves again.
  void FailWith(group::Failure failure);

  // Requests from now on, and status changes, wait until released; at their deadline they fail with
  // kTimeout.
  void Stall(bool stalled);
  bool AwaitStalled(size_t count);

  void SetLeader(NodeId leader);
  void SetQuorumContactAge(absl::Duration age);
  void SetStalledFor(absl::Duration stalled);
  void SetMembers(std::vector<group::Member> members);

  // From the next AwaitReadable on, its callers find this applied. Until then they do not: a member
  // that is behind.
  void ApplyOnNextSync(const kv::Request& request);

  // While held, a range from now on is read as a long one is: it asks whether to give up until the
  // answer is yes, or it is let go. Single keys pass.
  void HoldRanges(bool held);
  bool AwaitHeldRanges(size_t count);
  size_t ranges_started() const;
  size_t ranges_waiting() const;  // held now

  // No request had a later deadline.
  absl::Duration last_deadline() const;

  // Lets so much time pass on the node's clock.
  void Advance(absl::Duration time) { advanced_ms_ += absl::ToInt64Milliseconds(time); }

  // What the next change of members, or transfer, ends with.
  void SetMemberOutcome(group::MemberOutcome outcome);
  void SetTransferOutcome(TransferOutcome outcome);
  // What was asked for last.
  group::MemberChange last_change() const;
  NodeId last_transferee() const;

  // Of the last command that was applied.
  kv::CommandHeader last_header() const;

  // The time that the last request, or the last proposal, had until its deadline.
  absl::Duration last_timeout() const;
  absl::Duration last_proposal_timeout() const;

  // How Defragment ends.
  void SetDefragmentStatus(absl::Status status);
  // Makes the next Defragment() call Stall(true), after its linearizable read has passed.
  void StallAtDefragment() { stall_at_defragment_ = true; }
  // Whether the last one has been cancelled.
  bool defragment_cancelled() const;

  // Applies at once, past all switches. Returns the revision.
  kv::Revision Apply(const kv::Request& request);

  void Propose(kv::Command command, absl::Duration deadline, group::ProposeDone done) override;
  void AwaitReadable(absl::Duration deadline, group::ReadableDone done) override;
  void QueryLease(const group::LeaseQuery& query, absl::Duration deadline,
                  group::LeaseDone done) override;
  void ChangeMembers(group::MemberChange change, absl::Duration deadline,
                     group::MembersDone done) override;
  void MoveLeader(NodeId to, absl::Duration deadline, TransferDone done) override;
  std::shared_ptr<const kv::ReadView> View() const override;
  kv::Error CheckAdmission(const kv::Request& request,
                           const kv::CommandHeader& header) const override;
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done) override;
  NodeStatus Status() const override;
  DatabaseSize Size() const override { return {4096, 1024}; }
  uint64_t ballot_round() const override { return 7; }
  void OnChange(std::function<void()> changed) override;
  void OnNewState(std::function<void()> applied) override { applied_.Set(std::move(applied)); }
  absl::Duration Now() const override {
    return clock_.Monotonic() + absl::Milliseconds(advanced_ms_.load());
  }

 private:
  class HeldView;

  // What to do, and the failure to do it with.
  using Work = std::function<void(group::Failure)>;

  void Enqueue(absl::Duration deadline, Work work);
  bool Hold(kv::IsCancelled is_cancelled) const;  // false when given up
  void Run();
  void Change(const std::function<void()>& change);
  void ApplyDeferred();  // The request of ApplyWhenAwaited(), which also precedes any proposal.
  kv::Result ApplyNext(const kv::Command& command);

  SystemClock clock_;
  std::atomic<int64_t> advanced_ms_{0};
  std::atomic<bool> stall_at_defragment_{false};
  std::unique_ptr<storage::Engine> engine_;
  std::unique_ptr<kv::StateMachine> machine_;
  absl::Mutex apply_mutex_;
  Hook applied_;

  mutable absl::Mutex mutex_;
  absl::CondVar wake_;
  std::multimap<absl::Duration, Work> work_ ABSL_GUARDED_BY(mutex_);  // by deadline
  group::Failure failure_ ABSL_GUARDED_BY(mutex_) = group::Failure::kNone;
  absl::Status defragment_status_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<std::atomic<bool>> cancel_ ABSL_GUARDED_BY(mutex_);  // of the last Defragment
  bool stalled_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  kv::CommandHeader last_header_ ABSL_GUARDED_BY(mutex_);
  std::optional<kv::Request> deferred_ ABSL_GUARDED_BY(mutex_);
  absl::Duration last_timeout_ ABSL_GUARDED_BY(mutex_);
  absl::Duration last_proposal_timeout_ ABSL_GUARDED_BY(mutex_);
  absl::Duration last_deadline_ ABSL_GUARDED_BY(mutex_);
  bool ranges_held_ ABSL_GUARDED_BY(mutex_) = false;
  mutable size_t ranges_waiting_ ABSL_GUARDED_BY(mutex_) = 0;
  mutable size_t ranges_started_ ABSL_GUARDED_BY(mutex_) = 0;
  NodeStatus status_ ABSL_GUARDED_BY(mutex_);
  group::MemberOutcome member_outcome_ ABSL_GUARDED_BY(mutex_);
  TransferOutcome transfer_outcome_ ABSL_GUARDED_BY(mutex_) = TransferOutcome::kDone;
  group::MemberChange last_change_ ABSL_GUARDED_BY(mutex_);
  NodeId last_transferee_ ABSL_GUARDED_BY(mutex_);
  std::function<void()> changed_ ABSL_GUARDED_BY(mutex_);
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_TEST_NODE_H_
