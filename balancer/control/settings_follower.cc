#include "balancer/control/settings_follower.h"

#include <google/protobuf/util/message_differencer.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/escaping.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/base/version.h"
#include "synod/cluster/v1/balancers.grpc.pb.h"

namespace synod::balancer {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::Balancers;

constexpr absl::Duration kViewPollInterval = absl::Milliseconds(50);
// How often the pools are compared with the last report, unless a drained backend has calls.
constexpr absl::Duration kDescriptionInterval = absl::Seconds(1);
constexpr absl::Duration kQuickRetryDelay = absl::Milliseconds(50);
// For errors that only an operator or a new backend can end.
constexpr absl::Duration kSlowRetryDelay = absl::Seconds(5);
// A node that hangs must not keep the balancer from obeying within a second.
constexpr StoreCallOptions kSettingsRead{.timeout = absl::Milliseconds(500), .needs_quorum = false};
constexpr StoreCallOptions kRoutesRead{.needs_quorum = false};
constexpr StoreCallOptions kReportWrite{.timeout = absl::Seconds(1)};
constexpr absl::Duration kMaxSynchronizationTime = absl::Seconds(2);
constexpr size_t kMaxReportedErrorBytes = 1000;

absl::Duration RetryDelayAfter(const absl::Status& error) {
  const bool is_transient =
      absl::IsUnavailable(error) || absl::IsAborted(error) || absl::IsNotFound(error);
  return is_transient ? kQuickRetryDelay : kSlowRetryDelay;
}

bool IsLasting(const absl::Status& status) {
  return !status.ok() && RetryDelayAfter(status) == kSlowRetryDelay;
}

bool HasOpenDrain(const BalancerReport& report) {
  return std::ranges::any_of(report.pools(), [](const auto& pool) {
    return std::ranges::any_of(pool.second.drains(),
                               [](const auto& drain) { return drain.second.open_calls() > 0; });
  });
}

// Only the end of a drained backend's last call is worth a write of its own.
BalancerReport WithoutCallCounts(BalancerReport report) {
  report.clear_id();
  for (auto& [name, pool] : *report.mutable_pools()) {
    for (auto& [backend, drain] : *pool.mutable_drains())
      drain.set_open_calls(std::min(drain.open_calls(), 1u));
  }
  return report;
}

void SetResult(uint64_t version, const absl::Status& status, BalancerReport::Result& result) {
  result.set_version(version);
  result.set_error(EscapeForDisplay(status.message().substr(0, kMaxReportedErrorBytes)));
}

}  // namespace

SettingsFollower::SettingsFollower(std::string name, SettingsTarget* target, Logger* log,
                                   const Clock* clock)
    : target_(*target),
      log_(log),
      clock_(clock),
      secret_(absl::StrCat(RandomNumber(), "/", RandomNumber())) {
  progress_.set_name(std::move(name));
  progress_.set_release(BuildRelease());
  if (target_.uses_stored_routes()) progress_.mutable_routes();
}

SettingsFollower::~SettingsFollower() {
  canceler_.Cancel();
  worker_.Stop();
  const std::shared_ptr<const Control> store = target_.store();
  if (store == nullptr || !sent_report_ || store->view()->ConfirmedLeader() == nullptr) return;

  // If this call fails, the entry is replaced at the next start, or expires.
  StoreConnection connection(store->access(), /*metadata=*/{}, /*canceler=*/nullptr, clock_);
  connection.SetView(store->view());
  connection.set_token(connection_->token());
  cluster::v1::ReportRequest request;
  request.set_secret(secret_);
  connection.Call<Balancers>(&Balancers::Stub::Report, request, kReportWrite).IgnoreError();
}

void SettingsFollower::Synchronize() {
  const MonotonicTime deadline = clock_->Monotonic() + kMaxSynchronizationTime;
  while (true) {
    fetch_retry_time_ = report_retry_time_ = MonotonicTime::InfinitePast();
    RunOnce();
    if (!CanSynchronizeSoon() || clock_->Monotonic() >= deadline) return;
    // The response to the report may name a version that a concurrent command has not waited for.
    if (sent_report_ && !is_behind()) return;
    absl::SleepFor(kQuickRetryDelay);
  }
}

// An outage or a missing permission must not delay the start.
bool SettingsFollower::CanSynchronizeSoon() const {
  if (!connection_) return false;
  const View& view = connection_->view();
  return view.settings_version && view.ReadyVoterCount() > 0 && !view.lacks_credentials &&
         !IsLasting(fetch_status_) && !IsLasting(report_status_);
}

void SettingsFollower::Start() {
  is_serving_ = true;
  worker_.Start([this] { return RunOnce(); });
}

void SettingsFollower::Notify(uint64_t version) {
  const absl::MutexLock lock(&mutex_);
  newest_version_ = std::max(newest_version_, version);
  has_news_ = true;
  worker_.Wake();
}

BalancerReport SettingsFollower::CurrentReport() const {
  // The version must be read first, because it promises that the counts follow its drains.
  absl::ReleasableMutexLock lock(&mutex_);
  BalancerReport report = progress_;
  lock.Release();
  target_.Describe(report);
  return report;
}

std::string SettingsFollower::token() const {
  const absl::MutexLock lock(&mutex_);
  return token_;
}

bool SettingsFollower::is_behind() const {
  const absl::MutexLock lock(&mutex_);
  return !settings_ || settings_->version() < newest_version_;
}

absl::Duration SettingsFollower::RunOnce() {
  const std::shared_ptr<const Control> store = target_.store();
  if (store == nullptr) return kDescriptionInterval;  // A reload may add one.
  FollowStore(*store);
  if (!connection_->view().settings_version) return kViewPollInterval;

  if (is_behind() && clock_->Monotonic() >= fetch_retry_time_) {
    LogOutcome("cannot read the shared settings", FetchSettings(), fetch_status_);
    fetch_retry_time_ = clock_->Monotonic() + RetryDelayAfter(fetch_status_);
    if (fetch_status_.ok()) fetch_retry_time_ = MonotonicTime::InfinitePast();
  }
  if (!settings_) return kViewPollInterval;

  if (target_.uses_stored_routes()) {
    FollowRoutes();
    CheckProposal();
  }
  if (clock_->Monotonic() >= report_retry_time_) {
    LogOutcome("cannot report to the store", ReportIfDue(), report_status_);
    if (!report_status_.ok())
      report_retry_time_ = clock_->Monotonic() + RetryDelayAfter(report_status_);
  }
  return kViewPollInterval;
}

// Brings the connection up to date, and starts over if the store is another cluster than before.
void SettingsFollower::FollowStore(const Control& store) {
  const std::shared_ptr<const View> view = store.view();
  if (const BackendAccess access = store.access(); !connection_ || connection_->access() != access)
    connection_.emplace(access, StoreConnection::Metadata(), &canceler_, clock_);
  connection_->SetView(view);
  if (view->cluster_uuid.empty()) return;

  if (std::exchange(cluster_uuid_, view->cluster_uuid) != view->cluster_uuid) {
    settings_.reset();
    sent_report_.reset();
    fetch_retry_time_ = report_retry_time_ = routes_retry_time_ = MonotonicTime::InfinitePast();
    // The overrides follow the store, so that all balancers agree. The routes stay, because their
    // absence would open access or stop all calls.
    if (!view->settings_version) target_.ApplyOverrides({});
    const absl::MutexLock lock(&mutex_);
    newest_version_ = 0;
    progress_.clear_id();
    progress_.clear_applied_version();
    if (progress_.routes().has_version()) {
      progress_.mutable_routes()->Clear();
      progress_.mutable_routes()->set_version(0);
    }
  }
  const absl::MutexLock lock(&mutex_);
  newest_version_ = std::max(newest_version_, view->settings_version.value_or(0));
}

absl::Status SettingsFollower::FetchSettings() {
  absl::StatusOr<cluster::v1::SharedSettings> fetched = connection_->Call<Balancers>(
      &Balancers::Stub::GetSettings, cluster::v1::GetSettingsRequest(), kSettingsRead);
  if (fetched.ok() && (!settings_ || fetched->version() > settings_->version())) {
    if (settings_ && settings_->routes_version() != fetched->routes_version())
      routes_retry_time_ = MonotonicTime::InfinitePast();
    settings_ = *fetched;
    target_.ApplyOverrides(*settings_);
    report_retry_time_ = MonotonicTime::InfinitePast();
    const absl::MutexLock lock(&mutex_);
    progress_.set_applied_version(settings_->version());
    has_news_ = true;
  }

  if (is_behind()) connection_->Disconnect();  // The node lags, or does not respond.
  return fetched.status();
}

void SettingsFollower::FollowRoutes() {
  const uint64_t version = settings_->routes_version();
  absl::ReleasableMutexLock lock(&mutex_);
  const BalancerReport::Routes current = progress_.routes();
  lock.Release();
  if (version == 0 && !current.has_version()) return;
  if ((version != 0 && current.version() == version) || clock_->Monotonic() < routes_retry_time_)
    return;

  absl::Status status = absl::FailedPreconditionError(
      "the store has none, so those from before its restore stay; run 'synodctl lb apply FILE'");
  if (version != 0) {
    cluster::v1::GetRoutesRequest request;
    request.set_version(version);
    const auto routes =
        connection_->Call<Balancers>(&Balancers::Stub::GetRoutes, request, kRoutesRead);
    if (!routes.ok() && !IsLasting(routes.status())) return connection_->Disconnect();
    status = routes.ok() ? target_.ApplyRoutes(routes->text()) : routes.status();
  }

  // A pool that is not ready, or a missing profile, may appear later.
  if (!status.ok()) routes_retry_time_ = clock_->Monotonic() + kSlowRetryDelay;
  if (status.ok()) log_->Info("stored routes applied").With("version", version);
  LogOutcome("cannot apply the stored routes; keeping the previous ones", status, routes_status_);
  target_.SetRoutesStatus(status);

  const absl::MutexLock progress_lock(&mutex_);
  BalancerReport::Routes& progress = *progress_.mutable_routes();
  progress.clear_failure();
  status.ok() ? progress.set_version(version)
              : SetResult(version, status, *progress.mutable_failure());
  has_news_ = true;
}

void SettingsFollower::CheckProposal() {
  const uint64_t version = settings_->proposal_version();
  absl::ReleasableMutexLock lock(&mutex_);
  // A proposal that a command has left behind must not delay every start.
  if (version == 0 || !is_serving_ || progress_.routes().proposal().version() == version) return;
  lock.Release();
  if (absl::IsPermissionDenied(routes_status_) && clock_->Monotonic() < routes_retry_time_) return;

  cluster::v1::GetRoutesRequest request;
  request.set_proposal_version(version);
  const auto routes =
      connection_->Call<Balancers>(&Balancers::Stub::GetRoutes, request, kRoutesRead);
  if (!routes.ok()) {
    if (absl::IsUnavailable(routes.status())) connection_->Disconnect();
    return;
  }

  const absl::Status status = target_.CheckRoutes(routes->text());
  const absl::MutexLock progress_lock(&mutex_);
  SetResult(version, status, *progress_.mutable_routes()->mutable_proposal());
  has_news_ = true;
}

absl::Status SettingsFollower::ReportIfDue() {
  const MonotonicTime now = clock_->Monotonic();
  if (connection_->view().ConfirmedLeader() == nullptr) return report_status_;
  absl::ReleasableMutexLock lock(&mutex_);
  const bool has_news = std::exchange(has_news_, false);
  lock.Release();
  const bool must_replace = is_serving_ && !has_replaced_predecessor_;
  if (report_status_.ok() && !has_news && !must_replace && !has_open_drain_ &&
      now < next_description_time_)
    return absl::OkStatus();

  cluster::v1::ReportRequest request;
  *request.mutable_report() = CurrentReport();
  next_description_time_ = now + kDescriptionInterval;
  has_open_drain_ = HasOpenDrain(request.report());
  BalancerReport summary = WithoutCallCounts(request.report());
  const bool is_unchanged =
      sent_report_ && google::protobuf::util::MessageDifferencer::Equals(*sent_report_, summary);
  if (report_status_.ok() && is_unchanged && !must_replace &&
      now < report_time_ + (has_open_drain_ ? kDrainReportInterval : kReportInterval))
    return absl::OkStatus();

  request.set_secret(secret_);
  request.set_replaces_predecessor(must_replace);
  const auto response =
      connection_->Call<Balancers>(&Balancers::Stub::Report, request, kReportWrite);
  if (absl::IsUnavailable(response.status())) connection_->Disconnect();
  const absl::MutexLock progress_lock(&mutex_);
  token_ = connection_->token();
  if (!response.ok()) {
    if (IsLasting(response.status())) progress_.clear_id();
    return response.status();
  }

  has_replaced_predecessor_ |= must_replace;
  sent_report_ = std::move(summary);
  report_time_ = now;
  progress_.set_id(response->id());
  newest_version_ = std::max(newest_version_, response->settings_version());
  return absl::OkStatus();
}

// An outage of the store is reported with its pool.
void SettingsFollower::LogOutcome(const char* event, const absl::Status& status,
                                  absl::Status& previous) {
  const bool is_new = std::exchange(previous, status) != status;
  if (is_new && IsLasting(status)) log_->Warn(event).With("error", status.message());
}

}  // namespace synod::balancer
