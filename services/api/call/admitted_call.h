// Base class of all etcd API calls. It admits or rejects a call, using only the gRPC metadata. The
// decision is made before any message is decompressed or parsed, and before the method reserves any
// resources.
//
// Admission authenticates the caller and determines which client is charged for the call's
// resources. Authorization depends on the request, so it is left to each method (see authorizer.h).
// Authentication can fail merely because the local auth store is stale. Before rejecting a call,
// the member therefore performs a linearizable read and tries again.
//
// If a member fails in the middle of a large response, a balancer repeats the call on another
// member and names the origin of the first response (common/etcd/response_origin.h). Such a
// "replay" must produce the same bytes, because the client has already received some of them.
//
// Thread safety: same as GrpcCall. After admission, any thread may use the const methods.
#ifndef SYNOD_SERVICES_API_CALL_ADMITTED_CALL_H_
#define SYNOD_SERVICES_API_CALL_ADMITTED_CALL_H_

#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/etcd/methods.h"
#include "common/etcd/response_origin.h"
#include "common/etcd/revision_clock.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "etcd/header.pb.h"
#include "services/api/auth/credentials.h"
#include "services/api/call/authorizer.h"
#include "services/api/call/environment.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/auth/auth_store.h"

namespace synod::api {

// Returns whether `failure`, the result of a linearizable read, indicates that no quorum is
// available. In that case, the member falls back on its local state to authorize the caller.
bool IsQuorumUnavailable(group::Failure failure);

class AdmittedCall : public GrpcCall, private RevocationMonitor::Call {
 public:
  // `environment` must outlive the call.
  AdmittedCall(const LoopEnvironment& environment, etcd::Method method, const GrpcCallArgs& args);
  ~AdmittedCall() override;

  etcd::Method method() const { return method_; }
  CallEnvironment& environment() const { return loop_environment_.server; }
  cluster::Backend& backend() const { return *environment().backend; }
  const ClientServerOptions& options() const { return environment().options; }
  EventLoop& loop() const { return loop_environment_.loop; }
  // Returns the ReadGate (see read_gate.h) of the call's event loop.
  ReadGate& read_gate() const { return loop_environment_.read_gate; }
  const LoopEnvironment& loop_environment() const { return loop_environment_; }
  ShardedCalls& sharded_calls() const { return loop_environment_.sharded_calls; }
  const Authorizer& authorizer() const { return authorizer_; }
  // Describes this call to the MoveConflictDetector. The result must not outlive the call.
  MoveConflictDetector::Caller DescribeCaller() const;
  // Returns the revision of the response that this call replays, or nullopt if it is not a replay.
  std::optional<kv::Revision> replayed_revision() const {
    return replayed_origin_ ? std::optional(replayed_origin_->revision) : std::nullopt;
  }
  // These two methods describe this member's cluster as of the call's admission.
  bool is_sharded() const { return is_sharded_; }
  bool is_in_root() const { return !root_cluster_id_.has_value(); }  // Also true without shards.
  // Returns the revisions that a balancer has sent along. They are 0 without shards.
  const etcd::CallerClock& caller_clock() const { return caller_clock_; }
  // Returns whether the call came through a balancer, whose clients expect a single member.
  bool is_balanced() const { return HasMetadata(kClientKey); }
  // Returns whether a balancer routed the call by a later shard map than this member has applied.
  // Even a serializable read must then catch up first. Always false without shards.
  bool IsRoutedByNewerMap() const;
  // Reports an authorized request or key range to the MoveConflictDetector.
  template <class Keys>
  void DetectMoveConflicts(const Keys& keys) const {
    MoveConflictDetector& detector = environment().move_conflict_detector;
    if (detector.is_active()) detector.Record(DescribeCaller(), keys);
  }
  void FillHeader(kv::Revision revision, etcdserverpb::ResponseHeader* header) const;
  // Lets a balancer continue the response on another member. Must precede the first message.
  void AnnounceOrigin(const etcdserverpb::ResponseHeader& header);
  // Returns whether the request has the metadata entry `name`, even with an empty value.
  bool HasMetadata(absl::string_view name) const { return Metadata(name).data() != nullptr; }
  // Returns the revision that a read treats as current, which is older than `view` in a replay.
  kv::Revision ReadRevision(const kv::ReadView& view) const;
  // Returns whether every call of the method ends with an audit record (see call_audit.h).
  virtual bool is_audited() const { return false; }
  using GrpcCall::cancelled;
  using GrpcCall::connection;
  using GrpcCall::Metadata;

 protected:
  // Returns whether the call was admitted without authentication.
  bool is_anonymous() const { return anonymous_; }

  // Runs before the first message, unless the call is rejected or canceled first.
  virtual void OnAdmitted() {}
  // Ends a call that was not admitted. The default implementation sends `status` and then runs
  // OnCancel().
  virtual void Reject(const absl::Status& status);

 private:
  void OnStart() final;
  size_t MaxDecodingOverhead() const final;
  void CheckCredentials(const kv::AuthStore& auth_store) final;
  void CheckCertificate(const RevocationList::Serials& revoked) final;

  // Admits or rejects the call, or schedules another attempt. `read_result` is nullopt on the first
  // attempt. On a retry, it is the result of the linearizable read that the call waited for.
  void TryAdmit(std::optional<group::Failure> read_result);
  // Schedules a second attempt. If that has failed too, rejects the call unless it needs no user.
  void OnAuthenticationFailed(const absl::Status& error, std::optional<group::Failure> read_result);
  // Records the member's place among the shards. Returns false if the call has been rejected or is
  // waiting for another attempt.
  bool AdmitToShard(const kv::ReadView& view, std::optional<group::Failure> read_result);
  // Returns the call's continuation if it comes from a trusted balancer.
  std::optional<etcd::Continuation> TrustedContinuation(const kv::AuthStore& auth_store) const;
  // Returns the client's synod-min-revision, or 0. A Watch stream is not admitted until the member
  // has caught up, so that its responses never report an older revision.
  kv::Revision MinRevision() const;

  // Handles a call that arrives before the member has completed its first linearizable read. The
  // call waits briefly for that read to succeed, so that clients do not get errors during the first
  // election.
  void AdmitWhileStarting(std::optional<group::Failure> read_result);
  void RetryAfterLinearizableRead(absl::Duration max_wait);
  // Follows that read. Waits until the member knows the cluster's time, and has compared its state
  // with the other shards.
  void AwaitStartup(MonotonicTime deadline);
  // Follows that wait on a sharded cluster, because the token or synod-min-revision may have come
  // from another shard.
  void ConsultOtherShards(MonotonicTime deadline, bool has_looked_up_token);
  void ResumeAdmission(group::Failure read_result);
  void Accept(bool anonymous);

  const LoopEnvironment& loop_environment_;
  const etcd::Method method_;
  const MonotonicTime arrival_time_ = loop().now();
  const std::optional<etcd::ResponseOrigin> replayed_origin_;  // From the request metadata.
  Authorizer authorizer_;
  std::optional<MemoryShare> stream_reservation_;  // Held by long-lived calls only.
  bool anonymous_ = false;
  bool is_sharded_ = false;
  std::optional<uint64_t> root_cluster_id_;  // Set only in the other shards.
  etcd::CallerClock caller_clock_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_ADMITTED_CALL_H_
