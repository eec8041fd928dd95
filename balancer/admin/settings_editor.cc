#include "balancer/admin/settings_editor.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "synod/cluster/v1/balancers.grpc.pb.h"

namespace synod::balancer {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::Balancers;

constexpr StoreCallOptions kOperatorRead{.timeout = absl::Seconds(1), .needs_quorum = false};
// One node may hang without the balancer having noticed.
constexpr int kOperatorReadAttempts = 2;
// Long enough for an election.
constexpr absl::Duration kMaxChangeTime = absl::Seconds(4);
constexpr absl::Duration kEditorPollInterval = absl::Milliseconds(40);

constexpr char kLoginAdvice[] =
    "log in as a user with the root role (synodctl --user), or use a client certificate that the "
    "admin port lists in --admin-cert-allowed-cn";

// etcd's API reports a missing login and a wrong password as InvalidArgument.
bool IsLoginError(const absl::Status& status) {
  return absl::IsUnauthenticated(status) || absl::IsInvalidArgument(status);
}

}  // namespace

SettingsEditor::SettingsEditor(SettingsFollower* follower, const AdminCaller* caller,
                               const Clock* clock)
    : follower_(*follower), caller_(*caller), clock_(clock), store_(follower->target().store()) {
  if (store_ == nullptr) return;
  has_operator_certificate_ =
      !caller_.certificate.empty() && follower_.target().TrustsAdminCertificates();
  BackendAccess access = store_->access();
  as_balancer_.emplace(access, StoreConnection::Metadata(), /*canceler=*/nullptr, clock_);
  as_balancer_->set_token(follower_.token());

  StoreConnection::Metadata metadata;
  if (!has_operator_certificate_ || !caller_.user.empty() || !caller_.token.empty()) {
    access.user = caller_.user;
    access.password = caller_.password;
    metadata[etcd::kForwardedKey] = "1";  // The node must ignore the balancer's certificate.
  }
  as_operator_.emplace(access, metadata, /*canceler=*/nullptr, clock_);
  as_operator_->set_token(caller_.token);
}

template <class Request, class Method>
auto SettingsEditor::ReadFromStore(StoreConnection& connection, Method method,
                                   const Request& request) {
  for (int attempt = 1;; ++attempt) {
    connection.SetView(store_->view());
    auto response = connection.Call<Balancers>(method, request, kOperatorRead);
    if (!absl::IsUnavailable(response.status())) return response;
    connection.Disconnect();
    if (attempt == kOperatorReadAttempts) return response;
  }
}

absl::Status SettingsEditor::Explain(const absl::Status& error) const {
  if (IsLoginError(error))
    return absl::UnauthenticatedError(absl::StrCat(error.message(), "; ", kLoginAdvice));
  return error;
}

std::optional<std::string> SettingsEditor::FindLocalReason() {
  if (store_ == nullptr) return "the balancer has no Synod cluster to keep shared settings in";
  const std::shared_ptr<const View> view = store_->view();
  if (view->settings_version || view->cluster_uuid.empty()) return std::nullopt;

  // The view may predate the end of an upgrade or of a switch.
  const absl::Status status =
      ReadFromStore(*as_balancer_, &Balancers::Stub::GetSettings, cluster::v1::GetSettingsRequest())
          .status();
  if (status.ok()) return std::nullopt;
  if (absl::IsFailedPrecondition(status)) return std::string(status.message());
  return "the cluster does not keep shared settings before its upgrade is finalized";
}

absl::Status SettingsEditor::CheckOperator() {
  if (store_ == nullptr || has_operator_certificate_) return absl::OkStatus();
  // Until a node has responded, only the configuration can show that the cluster has users.
  const std::shared_ptr<const View> view = store_->view();
  if (view->cluster_uuid.empty() ? store_->access().user.empty() : !view->auth_enabled)
    return absl::OkStatus();
  if (caller_.user.empty() && caller_.token.empty())
    return absl::UnauthenticatedError(absl::StrCat("the cluster requires a login; ", kLoginAdvice));

  // This connection has no user, because a login would need a quorum.
  BackendAccess access = store_->access();
  access.user.clear();
  StoreConnection connection(access, {{etcd::kForwardedKey, "1"}}, /*canceler=*/nullptr, clock_);
  connection.set_token(caller_.token);
  cluster::v1::CheckOperatorRequest request;
  request.set_name(caller_.user);
  request.set_password(caller_.password);
  const absl::Status status =
      ReadFromStore(connection, &Balancers::Stub::CheckOperator, request).status();
  if (!absl::IsUnavailable(status)) return Explain(status);
  return absl::UnavailableError(
      absl::StrCat("no node can check the login (", status.message(),
                   "); use a certificate in --admin-cert-allowed-cn, or edit the "
                   "balancer's configuration file"));
}

SharedSnapshot SettingsEditor::ReadOwn() const {
  return {.store_pool = store_ != nullptr ? store_->view()->pool : "",
          .balancers = {follower_.CurrentReport()}};
}

absl::StatusOr<SharedSnapshot> SettingsEditor::Read() {
  const auto list = [this] {
    return ReadFromStore(lists_as_operator_ ? *as_operator_ : *as_balancer_,
                         &Balancers::Stub::ListBalancers, cluster::v1::ListBalancersRequest());
  };
  absl::StatusOr<cluster::v1::ListBalancersResponse> response = list();
  if (IsLoginError(response.status()) && !std::exchange(lists_as_operator_, true))
    response = list();
  if (!response.ok()) return Explain(response.status());

  // This balancer knows its own state best, and may be unable to report it.
  SharedSnapshot snapshot = ReadOwn();
  snapshot.settings = std::move(*response->mutable_settings());
  const std::string id = snapshot.own().id();
  const std::string name = snapshot.own().name();
  for (BalancerReport& report : *response->mutable_balancers()) {
    const bool is_own =
        id.empty() || report.cannot_report() ? report.name() == name : report.id() == id;
    if (!is_own) snapshot.balancers.push_back(std::move(report));
  }
  return snapshot;
}

absl::StatusOr<cluster::v1::GetRoutesResponse> SettingsEditor::GetRoutes(
    std::optional<uint64_t> version) {
  cluster::v1::GetRoutesRequest request;
  if (version) request.set_version(*version);
  auto response = ReadFromStore(*as_operator_, &Balancers::Stub::GetRoutes, request);
  if (!response.ok()) return Explain(response.status());
  return response;
}

absl::StatusOr<cluster::v1::SharedSettings> SettingsEditor::Change(Edit edit) {
  const MonotonicTime deadline = clock_->Monotonic() + kMaxChangeTime;
  bool may_be_stored = false;
  const auto attempt = [&]() -> absl::StatusOr<cluster::v1::SharedSettings> {
    ASSIGN_OR_RETURN(const SharedSnapshot snapshot, Read());
    cluster::v1::ChangeSettingsRequest request;
    *request.mutable_settings() = snapshot.settings;
    request.set_operator_name(caller_.certificate);
    RETURN_IF_ERROR(edit(snapshot, request));

    as_operator_->SetView(store_->view());
    if (as_operator_->view().ConfirmedLeader() == nullptr)
      return absl::UnavailableError("the cluster has no leader");
    auto stored = as_operator_->Call<Balancers>(&Balancers::Stub::ChangeSettings, request);
    if (stored.ok()) return stored;
    // The retry reads the settings again, so it is safe whether or not this attempt took effect.
    may_be_stored |= absl::IsUnavailable(stored.status());
    if (absl::IsUnavailable(stored.status())) as_operator_->Disconnect();
    return Explain(stored.status());
  };

  absl::StatusOr<cluster::v1::SharedSettings> stored = attempt();
  while ((absl::IsAborted(stored.status()) || absl::IsUnavailable(stored.status())) &&
         clock_->Monotonic() < deadline) {
    absl::SleepFor(kEditorPollInterval);
    stored = attempt();
  }
  if (stored.ok()) {
    follower_.Notify(stored->version());
    return stored;
  }

  const absl::Status& error = stored.status();
  if (!may_be_stored && !absl::IsUnavailable(error)) return error;
  if (!absl::IsUnavailable(error)) {
    return absl::UnavailableError(
        "the store did not respond, and the change may have been stored; check with 'synodctl lb "
        "status' and 'synodctl lb history'");
  }
  return absl::UnavailableError(
      absl::StrCat(error.message(),
                   may_be_stored ? "; the change may have been stored" : "; nothing has changed",
                   "; without a quorum, use --local for a policy, weights or a drain"));
}

absl::StatusOr<SharedSnapshot> SettingsEditor::Await(uint64_t version, absl::Duration timeout,
                                                     IsDone is_done) {
  const auto is_settled = [&](const BalancerReport& report) {
    return report.applied_version() >= version && is_done(report);
  };
  const MonotonicTime deadline = clock_->Monotonic() + timeout;
  while (true) {
    absl::SleepFor(kEditorPollInterval);
    absl::StatusOr<SharedSnapshot> snapshot = Read();
    // A balancer that joins after `version` applies it before it serves. Only a node that has that
    // version is sure to list all that have joined before.
    if (snapshot.ok() && snapshot->settings.version() < version) {
      snapshot = absl::UnavailableError("the node lags behind");
      (lists_as_operator_ ? as_operator_ : as_balancer_)->Disconnect();
    }
    if (snapshot.ok() && std::ranges::all_of(snapshot->balancers, is_settled)) return snapshot;
    if (clock_->Monotonic() < deadline) continue;

    if (snapshot.ok()) return snapshot;
    return absl::UnavailableError(
        absl::StrCat("the change is stored, but the balancers cannot be listed (",
                     snapshot.status().message(), "); check them with 'synodctl lb status'"));
  }
}

}  // namespace synod::balancer
