#include "services/api/call/admitted_call.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/hash/hash.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "common/etcd/continuation.h"
#include "common/etcd/metadata.h"
#include "common/grpc/decoded_size.h"
#include "common/grpc/outcome.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

// Maximum decompressed message size for callers that are admitted without credentials.
constexpr size_t kMaxAnonymousMessageBytes = 64 << 10;

// Only a transaction has a use for more fields than this. Requests are parsed on the event loop.
constexpr size_t kMaxNonTxnFields = 1024;

// Deciding whether to admit a call may take at most this fraction of the client's timeout, so that
// a rejection reaches the client before its deadline.
constexpr double kAdmissionTimeoutFraction = 0.8;

constexpr absl::Duration kClusterTimePollInterval = absl::Milliseconds(5);

// Returns whether anyone may call `method`. Credentials are ignored for these methods, because
// clients still send their old, possibly invalid token when they request a new one.
bool IsPublic(Method method) {
  return method == Method::kAuthenticate || method == Method::kAuthStatus ||
         method == Method::kGetPhase || method == Method::kGetSettings ||
         method == Method::kCheckOperator;
}

// Returns whether `method` rejects unauthenticated callers. As in etcd, an unauthenticated Watch
// stream stays open, but each request to create a watcher is denied. Clients respond to the denial
// by refreshing their token.
bool RequiresUser(Method method) {
  return !IsPublic(method) && method != Method::kWatch;
}

// Returns whether only the root shard serves `method`. The other shards have a copy of the users,
// so they serve the public methods themselves.
bool IsRootOnly(Method method) {
  const absl::string_view path = etcd::GetMethodInfo(method).path;
  if (absl::StartsWith(path, "/etcdserverpb.Auth/")) return !IsPublic(method);
  return method == Method::kCompact || etcd::IsStoreMethod(method) ||
         absl::StartsWith(path, "/etcdserverpb.Lease/") ||
         absl::StartsWith(path, "/synod.cluster.v1.Balancers/");
}

bool DescribesOneShard(Method method) {
  const absl::string_view path = etcd::GetMethodInfo(method).path;
  return absl::StartsWith(path, "/etcdserverpb.Cluster/") ||
         absl::StartsWith(path, "/etcdserverpb.Maintenance/");
}

// Returns whether a stopped shard still serves `method`. An operator needs these methods to find
// the cause. A session lets a balancer's write proceed until it gets the real error.
bool IsServedWhenStopped(Method method) {
  return IsPublic(method) || (DescribesOneShard(method) && method != Method::kSnapshot) ||
         method == Method::kIdentify || method == Method::kOpenSession;
}

// Returns whether a member that a CORRUPT alarm names still serves `method`. The alarm itself
// rejects the writes, except that a transaction may only read. The leader renews the leases.
// Snapshots and the calls of other shards have their own checks, which a forced backup skips.
bool IsServedWhenDiverged(Method method) {
  if (method == Method::kTxn) return false;
  const etcd::MethodKind kind = etcd::GetMethodInfo(method).kind;
  return kind == etcd::MethodKind::kWrite || kind == etcd::MethodKind::kMemberLocal ||
         IsServedWhenStopped(method) || method == Method::kLeaseKeepAlive ||
         method == Method::kSnapshot;
}

bool IsLongLived(Method method) {
  return etcd::GetMethodInfo(method).kind == etcd::MethodKind::kStream;
}

// Returns whether another member can reproduce a response of `method`. Only keys have a history.
bool IsReplayable(Method method) {
  return method == Method::kRange || method == Method::kRangeStream || method == Method::kPut ||
         method == Method::kDeleteRange || method == Method::kTxn;
}

// Returns whether the continuation in `headers` comes from a balancer rather than from its client.
// That holds only if every balancer on the path declares that it removes its clients' values.
bool HasOwnContinuation(const HeaderList& headers) {
  for (size_t i = 0; i < headers.size(); ++i) {
    if (headers.name(i) == etcd::kForwardedKey && headers.value(i) != etcd::kForwardedContinuation)
      return false;
  }
  return !headers.Get(etcd::kForwardedKey).empty();
}

absl::Status RevokedCertificateError() {
  return absl::PermissionDeniedError("synod: the client's certificate has been revoked");
}

}  // namespace

bool IsQuorumUnavailable(group::Failure failure) {
  return failure == group::Failure::kNoLeader || failure == group::Failure::kTimeout ||
         failure == group::Failure::kTimeoutLeaderFailed;
}

AdmittedCall::AdmittedCall(const LoopEnvironment& environment, Method method,
                           const GrpcCallArgs& args)
    : GrpcCall(args),
      loop_environment_(environment),
      method_(method),
      replayed_origin_(etcd::ParseResponseOrigin(args.headers.Get(kOriginKey))),
      authorizer_(&request_headers(), environment.server.CertificateName(args),
                  &environment.server.logins) {}

AdmittedCall::~AdmittedCall() {
  if (!stream_reservation_.has_value()) return;
  loop_environment_.revocation_monitor.Remove(this);
  if (options().max_concurrent_streams == 0) connection().RemoveLongLivedStream();
}

void AdmittedCall::FillHeader(kv::Revision revision, etcdserverpb::ResponseHeader* header) const {
  header->set_cluster_id(environment().cluster.value());
  header->set_member_id(replayed_origin_ ? replayed_origin_->member_id
                                         : environment().self.value());
  header->set_revision(revision);
  header->set_raft_term(replayed_origin_ ? replayed_origin_->term : backend().ballot_round());
  if (is_in_root() || DescribesOneShard(method_)) return;
  // In any other shard, report the root's cluster ID and no term.
  // Clients such as Patroni reject a changing cluster ID and a decreasing term, but ignore term 0.
  header->set_cluster_id(*root_cluster_id_);
  header->set_raft_term(0);
}

MoveConflictDetector::Caller AdmittedCall::DescribeCaller() const {
  return {.method = method_,
          .host = connection().host(),
          .forwarded_client = Metadata(kClientKey),
          .user = authorizer_.admitted_principal().user,
          .is_routed = !Metadata(etcd::kMapVersionKey).empty()};
}

void AdmittedCall::AnnounceOrigin(const etcdserverpb::ResponseHeader& header) {
  if (!IsReplayable(method_)) return;
  set_origin(
      etcd::FormatResponseOrigin({header.revision(), header.member_id(), header.raft_term()}));
}

kv::Revision AdmittedCall::ReadRevision(const kv::ReadView& view) const {
  const bool is_older = replayed_origin_ && replayed_origin_->revision < view.revision();
  return is_older ? replayed_origin_->revision : view.revision();
}

size_t AdmittedCall::MaxDecodingOverhead() const {
  if (method_ == Method::kTxn || method_ == Method::kMirror || method_ == Method::kChangeSettings ||
      method_ == Method::kReportBalancer)
    return GrpcCall::MaxDecodingOverhead();
  return options().memory.Grow(kMaxNonTxnFields) * kFieldOverheadBytes;
}

void AdmittedCall::OnStart() {  // See admitted_call.h for how admission works.
  TryAdmit(std::nullopt);
}

void AdmittedCall::TryAdmit(std::optional<group::Failure> read_result) {
  const CallEnvironment& server = loop_environment_.server;
  if (const auto& revoked = server.options.revoked_certificates;
      revoked != nullptr && HasRevokedCertificate(request_headers(), *revoked->Current())) {
    if (!is_audited()) AuditCall(*this, AuditOutcome::kDenied, RevokedCertificateError());
    return Reject(rpc::WithOutcome(RevokedCertificateError(), rpc::Reason::kRejected,
                                   rpc::Execution::kNotExecuted));
  }
  if (!server.startup_gate.is_open()) return AdmitWhileStarting(read_result);
  const std::shared_ptr<const kv::ReadView> view = server.backend->View();
  if (!AdmitToShard(*view, read_result)) return;
  if (server.has_diverged && !IsServedWhenDiverged(method_)) return Reject(DivergedError());
  if (IsPublic(method_)) return Accept(/*anonymous=*/true);
  if (method_ == Method::kWatch && view->revision() < MinRevision()) {
    if (!read_result.has_value()) return RetryAfterLinearizableRead(server.options.request_timeout);
    return Reject(*read_result == group::Failure::kNone ? ToStatus(kv::Error::kFutureRevision)
                                                        : ToStatus(*read_result));
  }
  if (!view->auth().enabled()) return Accept(/*anonymous=*/false);

  authorizer_.set_continuation(TrustedContinuation(view->auth()));
  absl::StatusOr<kv::Principal> principal = authorizer_.Authenticate(view->auth());
  if (!principal.ok()) return OnAuthenticationFailed(principal.status(), read_result);
  ClientId user_client_id = client();
  user_client_id.principal = absl::HashOf(absl::string_view("user"), principal->user);
  ChargeTo(user_client_id);
  authorizer_.set_admitted_principal(*std::move(principal));
  Accept(/*anonymous=*/false);
}

void AdmittedCall::OnAuthenticationFailed(const absl::Status& error,
                                          std::optional<group::Failure> read_result) {
  if (!read_result.has_value()) return RetryAfterLinearizableRead(options().request_timeout);
  const bool is_auth_failure_final =
      *read_result == group::Failure::kNone || IsQuorumUnavailable(*read_result);
  // Audit the denial now, unless the call will be audited when it ends.
  if (is_auth_failure_final && absl::IsUnauthenticated(error) && !is_audited()) {
    AuditCall(*this, AuditOutcome::kDenied, error);
  }
  if (!RequiresUser(method_)) return Accept(/*anonymous=*/true);
  if (is_auth_failure_final) return Reject(error);
  if (*read_result != group::Failure::kTimeoutNotApplied) return Reject(ToStatus(*read_result));
  // Report the timeout as an expired client deadline, not as a fault of this node. Otherwise, a
  // caller without valid credentials could make this member appear unhealthy.
  Reject(rpc::WithOutcome(ToStatus(*read_result), rpc::Reason::kDeadline,
                          rpc::Execution::kNotExecuted));
}

bool AdmittedCall::AdmitToShard(const kv::ReadView& view,
                                std::optional<group::Failure> read_result) {
  if (const shardpb::ShardState* const state = view.shard_state()) {
    is_sharded_ = kv::IsSharded(state);
    if (!kv::IsRoot(state)) root_cluster_id_ = state->map().cluster_id();
    if (is_sharded_) caller_clock_ = etcd::ParseCallerClock(Metadata(etcd::kClockKey));
    if (state->has_stop() && !IsServedWhenStopped(method_)) {
      Reject(rpc::WithOutcome(etcd::ShardStoppedError(state->name(), state->stop()),
                              rpc::Reason::kRejected, rpc::Execution::kNotExecuted));
      return false;
    }
    if (is_in_root() || !IsRootOnly(method_)) return true;
    Reject(RootOnlyError(*state));
    return false;
  }
  // This member may not have learned yet that its cluster has been sharded.
  if (!IsRoutedByNewerMap()) return true;
  if (read_result == group::Failure::kNone) {
    // A former shard lacks not only its keys but also the users, so it would serve anyone.
    if (IsServedWhenStopped(method_)) return true;
    Reject(rpc::WithOutcome(absl::DataLossError("synod: this cluster has been rolled back to "
                                                "before it was sharded; run 'synodctl doctor'"),
                            rpc::Reason::kRejected, rpc::Execution::kNotExecuted));
  } else if (read_result.has_value()) {
    Reject(ToStatus(*read_result));
  } else {
    RetryAfterLinearizableRead(options().request_timeout);
  }
  return false;
}

bool AdmittedCall::IsRoutedByNewerMap() const {
  const absl::string_view text = Metadata(etcd::kMapVersionKey);
  int64_t version = 0;
  if (text.empty() || !absl::SimpleAtoi(text, &version)) return false;
  return version > ShardMapOf(*backend().View()).version();
}

std::optional<etcd::Continuation> AdmittedCall::TrustedContinuation(
    const kv::AuthStore& auth_store) const {
  const absl::string_view text = Metadata(etcd::kContinuationKey);
  if (text.empty()) return std::nullopt;
  const bool is_trusted =
      (absl::c_linear_search(options().trusted_balancer_names, connection().peer_name()) &&
       HasOwnContinuation(request_headers())) ||
      environment().tokens->IsTrustedVoucher(Metadata(etcd::kVoucherKey), auth_store);
  std::optional<etcd::Continuation> continuation = etcd::ParseContinuation(text);
  if (!is_trusted || !continuation) return std::nullopt;
  continuation->age += loop().now() - arrival_time_;
  // A Watch stream is admitted with any token. Only a watcher shows that the token was valid.
  if (absl::StartsWith(Metadata(etcd::kResumeWatchKey), "0/")) continuation->was_admitted = false;
  return continuation;
}

kv::Revision AdmittedCall::MinRevision() const {
  kv::Revision revision = 0;
  return absl::SimpleAtoi(Metadata(etcd::kMinRevisionKey), &revision) ? revision : 0;
}

void AdmittedCall::AdmitWhileStarting(std::optional<group::Failure> read_result) {
  CallEnvironment& server = loop_environment_.server;
  if (!read_result.has_value()) {
    return RetryAfterLinearizableRead(server.options.quorum_contact_timeout);
  }
  if (*read_result == group::Failure::kNone && server.HasClusterTime() &&
      server.startup_gate.TryOpen(backend()))
    return TryAdmit(read_result);
  const bool has_etcd_equivalent =
      *read_result == group::Failure::kNoLeader || *read_result == group::Failure::kStopped;
  Reject(has_etcd_equivalent ? ToStatus(*read_result) : StillStartingError());
}

void AdmittedCall::RetryAfterLinearizableRead(absl::Duration max_wait) {
  PauseRequest();
  const MonotonicTime deadline =
      backend().Now() + std::min(max_wait, timeout() * kAdmissionTimeoutFraction);
  loop_environment_.read_gate.Await(client(), deadline, [this, deadline](group::Failure failure) {
    if (failure != group::Failure::kNone) return ResumeAdmission(failure);
    AwaitStartup(deadline);
  });
}

void AdmittedCall::AwaitStartup(MonotonicTime deadline) {
  if (!environment().HasClusterTime()) {
    if (backend().Now() >= deadline || environment().stopping)
      return ResumeAdmission(group::Failure::kNone);  // The startup gate rejects the call.
    loop().AddTimer(kClusterTimePollInterval, [this, deadline] { AwaitStartup(deadline); });
    return;
  }
  const auto consult = [this, deadline](const absl::Status&) {
    if (IsPublic(method_) || !kv::IsSharded(backend().View()->shard_state()))
      return ResumeAdmission(group::Failure::kNone);
    ConsultOtherShards(deadline, /*has_looked_up_token=*/false);
  };
  cluster::Sharding* const sharding = backend().sharding();
  if (sharding == nullptr || sharding->is_verified()) return consult(absl::OkStatus());
  sharding->AwaitVerification(deadline, OnLoopOf(*this, consult));
}

void AdmittedCall::ConsultOtherShards(MonotonicTime deadline, bool has_looked_up_token) {
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  const kv::AuthStore& auth_store = view->auth();
  authorizer_.set_continuation(TrustedContinuation(auth_store));
  if (auth_store.enabled() && !authorizer_.Authenticate(auth_store).ok()) {
    // Another member of this shard may have stored the result of the lookup.
    const auto read_again = [this, deadline] {
      read_gate().Await(client(), deadline, [this, deadline](group::Failure failure) {
        if (failure != group::Failure::kNone) return ResumeAdmission(failure);
        ConsultOtherShards(deadline, /*has_looked_up_token=*/true);
      });
    };
    if (!has_looked_up_token &&
        environment().logins.TryStartShardLookup(authorizer_.credentials().BareToken(), auth_store,
                                                 [this, read_again] { PostToLoop(read_again); })) {
      return;
    }
  } else if (method_ == Method::kWatch && view->revision() < MinRevision()) {
    return AwaitRevision(*this, MinRevision(), deadline,
                         [this](const RevisionWait& wait) { ResumeAdmission(wait.failure); });
  }
  ResumeAdmission(group::Failure::kNone);
}

void AdmittedCall::ResumeAdmission(group::Failure read_result) {
  if (read_result == group::Failure::kOverloaded) RecordLimit(Limit::kWorkQueue);
  ResumeRequest([this, read_result] { TryAdmit(read_result); });
}

void AdmittedCall::Reject(const absl::Status& status) {
  RecordLoad(*this, Traffic());
  AbortWithStatus(status);
}

void AdmittedCall::Accept(bool anonymous) {
  anonymous_ = anonymous;
  if (anonymous)
    SetMaxMessageBytes(
        std::min(max_message_bytes(), options().memory.Grow(kMaxAnonymousMessageBytes)));
  if (IsLongLived(method_)) {
    CallEnvironment& server = loop_environment_.server;
    stream_reservation_.emplace(anonymous ? &server.anonymous_stream_budget : &server.stream_budget,
                                client());
    if (!stream_reservation_->Resize(1)) {
      stream_reservation_.reset();
      RecordLimit(Limit::kStreams);
      return Reject(ToStatus(group::Failure::kOverloaded));
    }
    loop_environment_.revocation_monitor.Add(this);
    if (options().max_concurrent_streams == 0) connection().AddLongLivedStream();
  }
  OnAdmitted();
}

void AdmittedCall::CheckCertificate(const RevocationList::Serials& revoked) {
  if (HasRevokedCertificate(request_headers(), revoked)) AbortWithStatus(RevokedCertificateError());
}

void AdmittedCall::CheckCredentials(const kv::AuthStore& auth_store) {
  if (const kv::Principal& admitted = authorizer_.admitted_principal(); !admitted.user.empty()) {
    if (!HasCurrentCredentials(admitted, auth_store))
      AbortWithStatus(ToStatus(etcd::Error::kInvalidAuthToken));
  } else if (RequiresUser(method_)) {  // Authentication was enabled after admission.
    if (const auto principal = authorizer_.Authenticate(auth_store); !principal.ok())
      AbortWithStatus(principal.status());
  }
}

}  // namespace synod::api
