// Makes a later attempt continue the call that the client has made, instead of being a new one.
//
// - The attempt says when the client presented its token, which may have expired since then.
// - Once an attempt of a write may have been executed, the call ends with the write's result or
//   with UNAVAILABLE. Any other error would tell the client that nothing happened, and the client
//   would repeat the write. For example, etcd's clients do so if a token has expired.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_CONTINUATION_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_CONTINUATION_STAGE_H_

#include "balancer/failover/stage.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

class ContinuationStage final : public Stage {
 public:
  // `method` is null if the method is unknown. `token_time` is when the client presented its token.
  ContinuationStage(const etcd::MethodInfo* method, MonotonicTime token_time)
      : method_(method), token_time_(token_time) {}

  // Makes this call, which cleans up after `original`, outlive its token as `original` does.
  void ContinueFrom(const ContinuationStage& original) {
    token_time_ = original.token_time_;
    was_admitted_ = original.was_admitted_;
  }
  // Makes even the first attempt outlive the client's token, as if a node had admitted the call.
  void MarkAsAdmitted() { was_admitted_ = true; }

  // Must follow the RouteStage, so that it sees only the errors that end the call.
  Verdict After(CallStateMachine& call, AttemptError& error) override;
  void OnSend(CallStateMachine& call) override;
  void OnResponse(const HeaderList& headers) override;

 private:
  // Returns true if the error in `response` remains true if an earlier attempt was executed.
  bool CoversEarlierAttempts(const HeaderList& response, const rpc::Outcome& outcome) const;

  const etcd::MethodInfo* const method_;
  MonotonicTime token_time_;
  bool was_admitted_ = false;  // See etcd::Continuation.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_CONTINUATION_STAGE_H_
