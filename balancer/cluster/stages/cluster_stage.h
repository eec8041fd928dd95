// What the backend side of a call (call_state_machine.h) does in addition if its pool is a Synod
// cluster. Calls to generic pools never use this file.
//
// A write first obtains a slot in a session, which makes it safe to retry even if an earlier
// attempt was executed. Once an attempt of a write may have been executed, the call ends with the
// write's result or with UNAVAILABLE. Any other error would tell the client that nothing happened,
// and the client would repeat the write. For example, etcd's clients do so if a token has expired.
//
// In a sharded cluster, a ShardSelector decides where each attempt goes. This class decides only
// whether a write may leave its shard. Each shard deduplicates its own writes, so a write that may
// have been executed keeps its shard and its sequence number until that shard's log has returned a
// result or a rejection.
//
// Deterministic and not thread-safe. A method that starts or fails the call may destroy it.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_

#include <cstdint>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/failover/pool_protocol.h"
#include "balancer/cluster/stages/session_pool.h"
#include "balancer/policies/retry.h"
#include "balancer/view/backend_stats.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "common/etcd/shard_map.h"
#include "common/grpc/outcome.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// Like HeaderList::Get(), but also accepts the prefix that the JSON gateway removes.
absl::string_view FindClientMetadata(const HeaderList& headers, absl::string_view name);
// Returns true if the client has assigned its own ID to a write.
bool HasRequestId(const HeaderList& headers);
// Returns true if the client wants the call to fail while the cluster has no leader.
bool RequiresLeader(const HeaderList& headers);

// Returns true for the calls that administer shards or describe the whole store. Their latency says
// nothing about a backend.
bool IsClusterWide(etcd::Method method);

// Returns the rules for a client's call. `method` is null if the method is unknown.
RetryRules ChooseRetryRules(const etcd::MethodInfo* method, const HeaderList& headers,
                            absl::Duration max_wait);

// The points at which sharding attaches to one call (see sharding/shard_router.h). The call
// owns its selector, so a method that starts or fails the call may delete the selector.
class ShardSelector {
 public:
  virtual ~ShardSelector() = default;

  // Called before an attempt unless IsBoundToShard(). May call EnterShard(). Returns false if it
  // has failed the call or made it wait.
  virtual bool SelectShard() = 0;
  // Adds the request metadata that each attempt needs once there is a shard map.
  virtual void AddHeaders(HeaderList& headers) const = 0;
  // Called when an attempt ends with a redirect. Must set the call's last_failure().
  virtual void RecordRedirect(const etcd::ShardRedirect& redirect) = 0;
  // Called after RecordRedirect() if the call is safe to repeat. Must start the call, fail it, or
  // make it wait.
  virtual void FollowRedirect() = 0;
  // Called if the request grows or ends during AwaitKey(). May end that wait.
  virtual void ContinueKeyScan() = 0;
  // Called at the end of AwaitKey() or AwaitShard(), with the obligation of FollowRedirect().
  virtual void OnWaitEnded() = 0;
  // Returns true if the backend may be silent because it needs another shard that has no leader.
  virtual bool MayAwaitOtherShard() const = 0;
};

class ClusterFailover final : public PoolProtocol {
 public:
  // `call` must own this object. `now` is when the client presented its token.
  ClusterFailover(CallStateMachine* call, MonotonicTime now) : call_(*call), token_time_(now) {}

  // --- For the owner of the call -----------------------------------------------------------------

  // Like CallStateMachine::Start(), but first waits for a session slot if the call needs one in
  // order to be retried.
  void StartInSession();
  // Ends that wait. Without a slot, the write is not retried once it may have been executed.
  void OnSessionSlot(std::optional<SessionPool::Slot> slot);
  // Frees the slot. No attempt may follow.
  void ReleaseSessionSlot() { slot_.reset(); }

  // Reports that the attempt has extended the client's response, so its failure counts as the
  // first.
  void OnResponseAdvanced() { has_advanced_ = true; }
  // Makes this call, which cleans up after `original`, outlive its token as `original` does.
  void ContinueFrom(const ClusterFailover& original);
  // Makes even the first attempt outlive the client's token, as if a node had admitted the call.
  void MarkAsContinuation() { was_admitted_ = true; }
  // Returns true if the call is of a kind that waits for a quorum, and its pool has none.
  bool IsQuorumMissing() const;

  // --- For sharding/shard_router.h ---------------------------------------------------------------

  // The selector is created on demand, so that calls to an unsharded cluster do not pay for it.
  ShardSelector& GetOrCreateShardSelector();
  ShardSelector* shard_selector() const { return shard_selector_.get(); }  // May be null.
  // Like StartInSession(), but selects the shard first, because a session belongs to one shard.
  void StartInSelectedShard();
  // Returns true if an attempt in another shard could execute the write a second time.
  bool IsBoundToShard() const;
  // Makes `shard` the call's context. May be called only from ShardSelector::SelectShard().
  void EnterShard(CallContext& shard);
  // These methods call ShardSelector::OnWaitEnded() after `delay`, unless the call is started or
  // canceled first. A new view ends AwaitShard() early.
  void AwaitKey(absl::Duration delay);
  void AwaitShard(absl::Duration delay);
  bool is_awaiting_key() const { return IsAwaiting(Wait::kKey); }

  // --- PoolProtocol implementation ---------------------------------------------------------------

  bool is_write() const override;
  bool IsTimed() const override;
  bool is_renewal() const override;
  bool PrepareRouting() override;
  void OnRouted() override { redirect_ = Redirect::kNone; }
  void AddHeaders() override;
  void OnConnected() override;
  void OnRequestBodyChanged() override;
  bool HasReasonToBeSlow(absl::Duration silence) override;
  void OnResponseBegun(const HeaderList& headers) override;
  bool InterceptInstruction(const HeaderList& response,
                            const std::optional<rpc::Outcome>& outcome) override;
  bool InterceptMisleadingError(const HeaderList& response, CallResult result,
                                const std::optional<rpc::Outcome>& outcome) override;
  bool ExpectsEndOfStream() const override { return redirect_ != Redirect::kNone; }
  void OnStreamClosed(FailedAttempt& attempt, bool has_response_begun) override;
  // Resets the retry limits if the attempt has made progress, or was a healthy stream.
  void CreditProgress() override;
  bool AwaitsRecovery() const override { return IsQuorumMissing(); }
  std::optional<CallFailure> ExplainOutage() const override;
  bool is_waiting_for_view() const override { return IsAwaiting(Wait::kShard); }
  void OnWaitEnded() override;

 private:
  enum class Wait : uint8_t { kSession, kKey, kShard };
  // kToShard is a redirect that names a shard. kFrozen is one that tells the call to wait.
  enum class Redirect : uint8_t { kNone, kToShard, kFrozen };

  bool IsAwaiting(Wait wait) const;
  // Repeats the write in another session, unless it may have been executed in the evicted one.
  void RenewSession();
  void DropSessionSlot();
  // Records what a redirect proves about the attempts so far, and continues the call if that is
  // safe.
  void OnRedirect(const etcd::ShardRedirect& redirect, const rpc::Outcome& outcome);
  // Returns true if the error in `response` remains true if an earlier attempt was executed.
  bool CoversEarlierAttempts(const HeaderList& response, const rpc::Outcome& outcome) const;

  CallStateMachine& call_;
  MonotonicTime token_time_;
  std::optional<SessionPool::Slot> slot_;
  std::unique_ptr<ShardSelector> shard_selector_;  // Null until the call needs one.
  Wait wait_ = Wait::kSession;                     // Meaningful while the call is suspended.
  Redirect redirect_ = Redirect::kNone;
  bool needs_slot_ = false;    // The call must request a slot in its next shard.
  bool was_admitted_ = false;  // See etcd::Continuation.
  bool has_advanced_ = false;  // See OnResponseAdvanced().
};

// Precondition: the pool of `call` is not generic, or its method is known.
inline ClusterFailover& ClusterOf(const CallStateMachine& call) {
  return static_cast<ClusterFailover&>(call.protocol());
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_CLUSTER_STAGE_H_
