#include "services/api/core/admitted_call.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/hash/hash.h"
#include "common/etcd/outcome.h"
#include "services/api/core/call.h"
#include "services/api/core/error_table.h"

namespace synod::api {
namespace {

// Maximum decompressed message size for callers that are admitted without credentials.
constexpr size_t kMaxAnonymousMessageBytes = 64 << 10;

// Fraction of the client's timeout that admission may use, so that a rejection arrives in time.
constexpr double kAdmissionTimeoutFraction = 0.8;

// Public methods ignore credentials because clients send their old token when requesting a new one.
bool IsPublic(Method method) {
  return method == Method::kAuthenticate || method == Method::kAuthStatus;
}

// As in etcd, an unauthenticated Watch stream stays open and each create request is denied. Clients
// then refresh their token.
bool RequiresUser(Method method) {
  return !IsPublic(method) && method != Method::kWatch;
}

bool IsLongLived(Method method) {
  return etcd::InfoOf(method).kind == etcd::MethodKind::kStream;
}

}  // namespace

bool IsQuorumUnavailable(group::Failure failure) {
  return failure == group::Failure::kNoLeader || failure == group::Failure::kTimeout ||
         failure == group::Failure::kTimeoutLeaderFailed;
}

AdmittedCall::AdmittedCall(const LoopEnvironment& environment, Method method,
                           const GrpcCallArgs& start)
    : GrpcCall(start),
      loop_environment_(environment),
      etcd_method_(method),
      certificate_name_(environment.server.CertificateName(start)) {}

AdmittedCall::~AdmittedCall() {
  if (stream_slot_.has_value()) loop_environment_.revocations.Remove(this);
}

void AdmittedCall::OnStart() {
  TryAdmit(std::nullopt);
}

void AdmittedCall::TryAdmit(std::optional<group::Failure> read) {
  const CallEnvironment& server = loop_environment_.server;
  if (!server.startup.is_open()) return AdmitWhileStarting(read);
  if (IsPublic(etcd_method_)) return Accept(/*anonymous=*/true);
  const std::shared_ptr<const kv::ReadView> view = server.backend->View();
  if (!view->auth().enabled()) return Accept(/*anonymous=*/false);

  absl::StatusOr<kv::Principal> principal = Authenticate(view->auth());
  if (principal.ok()) {
    principal_ = *std::move(principal);
    ClientId user = client();
    user.principal = absl::HashOf(absl::string_view("user"), principal_.user);
    ChargeTo(user);
    return Accept(/*anonymous=*/false);
  }
  if (!read.has_value()) return RetryAfterRead(server.options.request_timeout);
  if (!RequiresUser(etcd_method_)) return Accept(/*anonymous=*/true);
  const bool is_definitive = *read == group::Failure::kNone || IsQuorumUnavailable(*read);
  if (is_definitive) return Reject(principal.status());
  if (*read != group::Failure::kTimeoutNotApplied) return Reject(ToStatus(*read));
  // A caller without valid credentials must not be able to count a timeout against this member.
  Reject(
      etcd::WithOutcome(ToStatus(*read), etcd::Reason::kDeadline, etcd::Execution::kNotExecuted));
}

void AdmittedCall::AdmitWhileStarting(std::optional<group::Failure> read) {
  CallEnvironment& server = loop_environment_.server;
  const bool is_status = etcd_method_ == Method::kStatus;
  if (!read.has_value()) {
    constexpr absl::Duration kMaxStatusWait = absl::Milliseconds(200);
    return RetryAfterRead(is_status ? kMaxStatusWait : server.options.quorum_contact_limit);
  }
  if (*read == group::Failure::kNone) {
    server.startup.Open();
    return TryAdmit(read);
  }
  if (is_status) return Accept(/*anonymous=*/true);  // Status has a minimal response for this case.
  const bool has_etcd_text =
      *read == group::Failure::kNoLeader || *read == group::Failure::kStopped;
  Reject(has_etcd_text ? ToStatus(*read) : StillStarting());
}

void AdmittedCall::RetryAfterRead(absl::Duration max_wait) {
  PauseRequest();
  const absl::Duration deadline = loop_environment_.server.backend->Now() +
                                  std::min(max_wait, timeout() * kAdmissionTimeoutFraction);
  loop_environment_.gate.Await(client(), deadline, [this](group::Failure failure) {
    ResumeRequest([this, failure] { TryAdmit(failure); });
  });
}

void AdmittedCall::Accept(bool anonymous) {
  anonymous_ = anonymous;
  if (anonymous) SetMaxMessageBytes(kMaxAnonymousMessageBytes);
  if (IsLongLived(etcd_method_)) {
    CallEnvironment& server = loop_environment_.server;
    stream_slot_.emplace(anonymous ? &server.anonymous_streams : &server.streams, client());
    if (!stream_slot_->Resize(1)) return Reject(ToStatus(group::Failure::kOverloaded));
    loop_environment_.revocations.Add(this);
  }
  OnAdmitted();
}

void AdmittedCall::CheckCredentials(const kv::AuthStore& auth_store) {
  if (!principal_.user.empty()) {
    if (!IsCurrent(principal_, auth_store)) AbortWithStatus(ToStatus(errors::kInvalidAuthToken));
  } else if (RequiresUser(etcd_method_)) {  // Authentication was enabled after admission.
    if (const auto principal = Authenticate(auth_store); !principal.ok())
      AbortWithStatus(principal.status());
  }
}

absl::StatusOr<kv::Principal> AdmittedCall::Identify(const kv::AuthStore& auth_store) const {
  if (IsCurrent(principal_, auth_store)) return principal_;
  return ResolvePrincipal(credentials(), *loop_environment_.server.tokens, auth_store);
}

absl::StatusOr<kv::Principal> AdmittedCall::Authenticate(const kv::AuthStore& auth_store) const {
  absl::StatusOr<kv::Principal> principal = Identify(auth_store);
  if (principal.ok() && principal->user.empty()) return ToStatus(kv::Error::kUserEmpty);
  return principal;
}

absl::Status AdmittedCall::Authorize(const kv::RequiredAccess& access, const kv::ReadView& view,
                                     kv::IsCancelled is_cancelled) const {
  if (!view.auth().enabled() || access.level == kv::RequiredAccess::Level::kPublic)
    return absl::OkStatus();
  const absl::StatusOr<kv::Principal> principal = Identify(view.auth());
  return principal.ok() ? ToStatus(view.Authorize(*principal, access, is_cancelled))
                        : principal.status();
}

}  // namespace synod::api
