#include "services/sharding/calls/scan_service.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "services/api/wire/error_table.h"

namespace synod::sharding {
namespace {

// A pin must expire, because the root may fail without releasing it. Long scans renew their pins.
constexpr absl::Duration kScanPinTime = absl::Seconds(30);
constexpr absl::Duration kMaxScanCatchUpTime = absl::Milliseconds(500);
constexpr size_t kMaxQueuedScans = 4096;

bool ScansNewestRevision(const shardpb::ScanRequest& request) {
  return std::ranges::any_of(request.spans(),
                             [](const auto& span) { return span.revision() == 0; });
}

}  // namespace

ScanService::ScanService(const api::CallEnvironment* environment)
    : environment_(*environment),
      backend_(*environment->backend),
      pool_("shard-scan", environment->options.read_threads, kMaxQueuedScans) {
  if (backend_.sharding() == nullptr) return;
  backend_.sharding()->SetHandler(
      shardpb::Request::kScan, cluster::Sharding::Callers::kRoot,
      [this](const shardpb::Request& request, MonotonicTime deadline, auto done) {
        Start(std::make_shared<Task>(
            Task{request.scan(), request.client(), deadline, std::move(done)}));
      });
}

ScanService::~ScanService() {
  if (cluster::Sharding* sharding = backend_.sharding())
    sharding->SetHandler(shardpb::Request::kScan, cluster::Sharding::Callers::kRoot, nullptr);
  absl::MutexLock lock(&mutex_);
  mutex_.Await(absl::Condition(+[](int* count) { return *count == 0; }, &task_count_));
}

void ScanService::ExpirePins() {
  std::vector<Pin> expired;  // Releasing a view may take time, so it happens after unlocking.
  absl::MutexLock lock(&mutex_);
  for (auto pin = pins_.begin(); pin != pins_.end();) {
    const auto current = pin++;
    if (current->second.expiry <= backend_.Now())
      expired.push_back(std::move(pins_.extract(current).mapped()));
  }
}

void ScanService::Start(std::shared_ptr<Task> task) {
  {
    absl::MutexLock lock(&mutex_);
    ++task_count_;
  }
  if (ScansNewestRevision(task->request)) return CatchUp(std::move(task));
  Schedule(std::move(task));
}

void ScanService::CatchUp(std::shared_ptr<Task> task) {
  SYNOD_CHECK(!task->has_caught_up);
  task->has_caught_up = true;
  const MonotonicTime now = backend_.Now();
  // The short wait leaves the root time to try another member.
  const MonotonicTime deadline = now + std::min(kMaxScanCatchUpTime, (task->deadline - now) / 2);
  backend_.AwaitReadable(deadline, [this, task](group::Failure failure) {
    // A scan of the newest revision accepts stale data, so that a backup works without a quorum.
    if (failure == group::Failure::kNone || ScansNewestRevision(task->request))
      return Schedule(task);
    Finish(*task, absl::UnavailableError(api::ToStatus(failure).message()));
  });
}

void ScanService::Schedule(std::shared_ptr<Task> task) {
  {
    absl::MutexLock lock(&mutex_);
    const ClientId client{task->client.principal(), task->client.connection()};
    if (pool_.Post(client, [this, task] { Run(task); })) return;
  }
  Finish(*task, absl::UnavailableError(api::ToStatus(group::Failure::kOverloaded).message()));
}

void ScanService::Run(std::shared_ptr<Task> task) {
  const shardpb::ScanRequest& request = task->request;
  ScanViews views;
  {
    absl::MutexLock lock(&mutex_);
    if (const auto pin = pins_.find(request.scan_id()); pin != pins_.end()) {
      views = pin->second.views;
      if (request.mode() == shardpb::ScanRequest::RELEASE) pins_.erase(pin);
    }
  }
  // A forced backup accepts any member, and a scan that has begun keeps its views.
  if (environment_.has_diverged && views.empty() && !ScansNewestRevision(request))
    return Finish(*task, api::DivergedError());
  // A rebuild waits for the views of the damaged state, so new pins could postpone it.
  if (request.pin() && views.empty() && backend_.Status().damage.is_draining)
    return Finish(*task, absl::UnavailableError("synod: this member is damaged"));
  absl::StatusOr<shardpb::ScanResponse> result = ExecuteScan(request, backend_.View(), views, [&] {
    return environment_.stopping || backend_.Now() >= task->deadline;
  });
  if (!result.ok()) {
    return Finish(
        *task, environment_.stopping ? api::ToStatus(group::Failure::kStopped) : result.status());
  }
  if (request.pin() && !views.empty()) {
    absl::MutexLock lock(&mutex_);
    pins_[request.scan_id()] = {std::move(views), backend_.Now() + kScanPinTime};
  }
  const bool may_be_stale = result->rejection() == shardpb::ScanResponse::WRONG_SHARD ||
                            result->rejection() == shardpb::ScanResponse::BEHIND;
  if (may_be_stale && !task->has_caught_up) return CatchUp(std::move(task));
  shardpb::Response response;
  *response.mutable_scan() = *std::move(result);
  Finish(*task, std::move(response));
}

void ScanService::Finish(const Task& task, absl::StatusOr<shardpb::Response> response) {
  task.done(std::move(response));
  absl::MutexLock lock(&mutex_);
  SYNOD_CHECK(task_count_ > 0);
  --task_count_;
}

}  // namespace synod::sharding
