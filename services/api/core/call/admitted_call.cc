#include "services/api/core/call/admitted_call.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/hash/hash.h"
#include "common/etcd/outcome.h"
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
  return etcd::GetMethodInfo(method).kind == etcd::MethodKind::kStream;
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
      authorizer_(&request_headers(), environment.server.CertificateName(args),
                  environment.server.tokens.get()) {}

AdmittedCall::~AdmittedCall() {
  if (stream_slot_.has_value()) loop_environment_.revocation_monitor.Remove(this);
}

void AdmittedCall::OnStart() {
  TryAdmit(std::nullopt);
}

void AdmittedCall::TryAdmit(std::optional<group::Failure> read_result) {
  const CallEnvironment& server = loop_environment_.server;
  if (!server.startup_gate.is_open()) return AdmitWhileStarting(read_result);
  if (IsPublic(method_)) return Accept(/*anonymous=*/true);
  const std::shared_ptr<const kv::ReadView> view = server.backend->View();
  if (!view->auth().enabled()) return Accept(/*anonymous=*/false);

  absl::StatusOr<kv::Principal> principal = authorizer_.Authenticate(view->auth());
  if (principal.ok()) {
    ClientId user_client_id = client();
    user_client_id.principal = absl::HashOf(absl::string_view("user"), principal->user);
    ChargeTo(user_client_id);
    authorizer_.set_admitted_principal(*std::move(principal));
    return Accept(/*anonymous=*/false);
  }
  if (!read_result.has_value()) return RetryAfterRead(server.options.request_timeout);
  if (!RequiresUser(method_)) return Accept(/*anonymous=*/true);
  const bool is_definitive =
      *read_result == group::Failure::kNone || IsQuorumUnavailable(*read_result);
  if (is_definitive) return Reject(principal.status());
  if (*read_result != group::Failure::kTimeoutNotApplied) return Reject(ToStatus(*read_result));
  // Attribute the timeout to the client's deadline, so that a caller without valid credentials
  // cannot make this member appear unhealthy.
  Reject(etcd::WithOutcome(ToStatus(*read_result), etcd::Reason::kDeadline,
                           etcd::Execution::kNotExecuted));
}

void AdmittedCall::AdmitWhileStarting(std::optional<group::Failure> read_result) {
  CallEnvironment& server = loop_environment_.server;
  const bool is_status = method_ == Method::kStatus;
  if (!read_result.has_value()) {
    constexpr absl::Duration kMaxStatusWait = absl::Milliseconds(200);
    return RetryAfterRead(is_status ? kMaxStatusWait : server.options.quorum_contact_timeout);
  }
  if (*read_result == group::Failure::kNone) {
    server.startup_gate.Open();
    return TryAdmit(read_result);
  }
  if (is_status) return Accept(/*anonymous=*/true);  // Status has a minimal response for this case.
  const bool has_etcd_error =
      *read_result == group::Failure::kNoLeader || *read_result == group::Failure::kStopped;
  Reject(has_etcd_error ? ToStatus(*read_result) : StillStartingError());
}

void AdmittedCall::RetryAfterRead(absl::Duration max_wait) {
  PauseRequest();
  const absl::Duration deadline = loop_environment_.server.backend->Now() +
                                  std::min(max_wait, timeout() * kAdmissionTimeoutFraction);
  loop_environment_.read_gate.Await(client(), deadline, [this](group::Failure failure) {
    ResumeRequest([this, failure] { TryAdmit(failure); });
  });
}

void AdmittedCall::Accept(bool anonymous) {
  anonymous_ = anonymous;
  if (anonymous) SetMaxMessageBytes(kMaxAnonymousMessageBytes);
  if (IsLongLived(method_)) {
    CallEnvironment& server = loop_environment_.server;
    stream_slot_.emplace(anonymous ? &server.anonymous_stream_budget : &server.stream_budget,
                         client());
    if (!stream_slot_->Resize(1)) return Reject(ToStatus(group::Failure::kOverloaded));
    loop_environment_.revocation_monitor.Add(this);
  }
  OnAdmitted();
}

void AdmittedCall::CheckCredentials(const kv::AuthStore& auth_store) {
  if (const kv::Principal& admitted = authorizer_.admitted_principal(); !admitted.user.empty()) {
    if (!HasCurrentCredentials(admitted, auth_store))
      AbortWithStatus(ToStatus(errors::kInvalidAuthToken));
  } else if (RequiresUser(method_)) {  // Authentication was enabled after admission.
    if (const auto principal = authorizer_.Authenticate(auth_store); !principal.ok())
      AbortWithStatus(principal.status());
  }
}

}  // namespace synod::api
