// Sends each attempt to the shard that serves the call. A call starts in the root's context. The
// stage finds the call's key (shard_key.h), chooses the shard (shard_route.h), follows redirects,
// and waits while a range is frozen. gRPC Watch streams use a WatchMultiplexer instead.
//
// A routing mistake costs only a redirect, because nodes decide which keys they serve. Each shard
// deduplicates its own writes, so a write that may have been executed keeps its shard and its
// sequence number until that shard's log has returned a result or a rejection.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_

#include <cstdint>
#include <optional>

#include "absl/strings/string_view.h"
#include "balancer/cluster/stages/session_stage.h"
#include "balancer/cluster/stages/shard_route.h"
#include "balancer/failover/stage.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

class ShardStage final : public Stage {
 public:
  // Unless `chooses_shard` is set, the call stays where it is started until it is redirected, and
  // `method` may be null. `session` is the call's next stage.
  ShardStage(const etcd::MethodInfo* method, SessionStage* session, bool chooses_shard)
      : method_(method), session_(*session), phase_(chooses_shard ? Phase::kNew : Phase::kRouted) {}

  // Routes this call, which has not started yet, by the key and the redirects of `original`.
  void InheritRoute(const ShardStage& original);
  // Keeps a call whose response has begun in its shard until that shard redirects it.
  void Stay();
  // For a call whose failures have nothing to do with its shard.
  void OmitShardFromErrors() { names_shard_ = false; }

  Step Before(CallStateMachine& call) override;
  Verdict After(CallStateMachine& call, AttemptError& error) override;
  void OnSend(CallStateMachine& call) override;
  bool Observe(CallStateMachine& call, Event event) override;
  bool ExcusesSilence(const CallStateMachine& call, absl::Duration silence) const override;
  void AdjustFailure(const CallStateMachine& call, CallFailure& failure) const override;

 private:
  // Why Before() runs next.
  enum class Phase : uint8_t { kNew, kAwaitingKey, kRouted, kRedirected, kAwaitingShard };

  Step Prepare(CallStateMachine& call);  // Completes the current phase.
  Step ChooseRoute(CallStateMachine& call);
  void RouteByKey(const CallStateMachine& call);
  Step CheckRedirect(CallStateMachine& call);
  Step EnterTarget(CallStateMachine& call);
  Step WaitOrFail(CallStateMachine& call);
  void RecordRedirect(CallStateMachine& call, const etcd::ShardRedirect& redirect);

  absl::string_view TargetName(const CallStateMachine& call) const;
  // Returns true if an attempt in another shard could execute the write a second time.
  bool IsBoundToShard(const CallStateMachine& call) const;

  const etcd::MethodInfo* const method_;
  SessionStage& session_;
  Phase phase_;
  bool is_sent_away_ = false;  // The last attempt ended with a redirect that names a shard.
  bool names_shard_ = true;
  // Unset until the call meets a shard map or a redirect.
  std::optional<ShardRoute> route_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SHARD_STAGE_H_
