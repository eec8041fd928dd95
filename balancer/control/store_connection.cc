#include "balancer/control/store_connection.h"

#include <algorithm>
#include <cstdint>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "balancer/control/from_proto.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "etcd/auth.grpc.pb.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kLoginRetryDelay = absl::Seconds(2);  // A login is expensive for the node.

// From best to worst. A drained node must do, or the balancers could never learn of an undrain.
enum class Suitability : uint8_t { kReady, kOutOfRotation, kWithoutQuorum, kNone };

Suitability SuitabilityOf(const Backend& node) {
  if (node.state == BackendState::kReady) return Suitability::kReady;
  if (node.state == BackendState::kEjected ||
      (node.state == BackendState::kDraining && !node.is_unreachable))
    return Suitability::kOutOfRotation;
  return node.is_last_resort ? Suitability::kWithoutQuorum : Suitability::kNone;
}

Suitability BestSuitability(const View& view) {
  Suitability best = Suitability::kNone;
  for (const Backend& node : view.backends) best = std::min(best, SuitabilityOf(node));
  return best;
}

}  // namespace

void CallCanceler::Cancel() {
  const absl::MutexLock lock(&mutex_);
  is_canceled_ = true;
  if (const auto context = current_.lock()) context->TryCancel();
}

void CallCanceler::Track(const std::shared_ptr<grpc::ClientContext>& context) {
  const absl::MutexLock lock(&mutex_);
  if (is_canceled_) context->TryCancel();
  current_ = context;
}

bool StoreConnection::SetView(std::shared_ptr<const View> view) {
  view_ = std::move(view);
  if (channel_ == nullptr) return true;

  const Backend* const node = view_->Find(address_);
  const Suitability own = node != nullptr ? SuitabilityOf(*node) : Suitability::kNone;
  if (own != Suitability::kNone && own == BestSuitability(*view_) &&
      cluster_uuid_ == view_->cluster_uuid)
    return true;
  Disconnect();
  return false;
}

absl::Status StoreConnection::Connect(const StoreCallOptions& options) {
  const Suitability best = BestSuitability(*view_);
  if (best == Suitability::kNone || (best == Suitability::kWithoutQuorum && options.needs_quorum))
    return absl::UnavailableError(absl::StrCat("pool ", view_->pool, " has no ready backend"));

  while (channel_ == nullptr) {
    const Backend& node = view_->backends[++node_index_ % view_->backends.size()];
    if (SuitabilityOf(node) != best) continue;
    address_ = node.address;
    cluster_uuid_ = view_->cluster_uuid;
    channel_ = access_.Connect(address_, StoreCallOptions().timeout);
  }
  return absl::OkStatus();
}

absl::Status StoreConnection::CallAsUser(const StoreCallOptions& options, Send send) {
  RETURN_IF_ERROR(Connect(options));
  // A first attempt without the login would leave a denial in the audit log.
  if (options.needs_quorum && view_->auth_enabled && !access_.user.empty() && token_.empty() &&
      login_time_ == MonotonicTime::InfinitePast() && absl::IsUnavailable(LogIn()))
    return login_status_;

  const absl::Status status = CallOnce(options, send);
  // etcd reports a missing or outdated token as InvalidArgument.
  const bool lacks_token = absl::IsUnauthenticated(status) || absl::IsInvalidArgument(status);
  if (access_.user.empty() || !(lacks_token || absl::IsPermissionDenied(status))) return status;

  // A wrong password or a missing permission must not cause a login for every call.
  if (clock_->Monotonic() < login_time_ + kLoginRetryDelay) {
    RETURN_IF_ERROR(login_status_);
    if (!lacks_token) return status;
  }
  RETURN_IF_ERROR(LogIn());
  return CallOnce(options, send);
}

absl::Status StoreConnection::LogIn() {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(access_.user);
  request.set_password(access_.password);
  etcdserverpb::AuthenticateResponse response;
  token_.clear();
  // Hashing the password may take longer than the call that needs it.
  login_status_ = CallOnce(StoreCallOptions(), [&](grpc::ClientContext* context) {
    return etcdserverpb::Auth::NewStub(channel_)->Authenticate(context, request, &response);
  });

  token_ = response.token();
  login_time_ =
      absl::IsUnavailable(login_status_) ? MonotonicTime::InfinitePast() : clock_->Monotonic();
  return login_status_;
}

absl::Status StoreConnection::CallOnce(const StoreCallOptions& options, Send send) const {
  const std::shared_ptr<grpc::ClientContext> context = NewContext();
  context->set_deadline(absl::ToChronoTime(absl::Now() + options.timeout));
  const grpc::Status status = send(context.get());
  if (status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED ||
      status.error_code() == grpc::StatusCode::CANCELLED)
    return absl::UnavailableError(address_ + " did not respond");

  const bool is_transport_error = status.error_code() == grpc::StatusCode::UNAVAILABLE;
  return {static_cast<absl::StatusCode>(status.error_code()),
          absl::StrCat(address_, ": ",
                       is_transport_error ? DescribeError(status) : status.error_message())};
}

std::shared_ptr<grpc::ClientContext> StoreConnection::NewContext() const {
  auto context = std::make_shared<grpc::ClientContext>();
  if (!token_.empty()) context->AddMetadata(etcd::kTokenKey, token_);
  if (!cluster_uuid_.empty()) context->AddMetadata(etcd::kClusterKey, cluster_uuid_);
  for (const auto& [key, value] : metadata_) context->AddMetadata(key, value);
  if (canceler_ != nullptr) canceler_->Track(context);
  return context;
}

}  // namespace synod::balancer
