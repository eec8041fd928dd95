#include "services/api/store/store_reads.h"

#include <algorithm>
#include <atomic>

#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

constexpr size_t kMaxStoreRequestsInFlight = 16;
constexpr absl::Duration kMaxShortStoreReadDuration = absl::Milliseconds(50);

}  // namespace

struct StoreReads::Task {
  shardpb::Request request;
  MonotonicTime deadline;
  std::function<bool()> is_cancelled;
  cluster::ShardCallback<shardpb::Response> done;
  bool is_long = false;
  std::atomic<bool> is_cancelled_by_root = false;
};

StoreReads::StoreReads(const CallEnvironment* environment, Readers readers, size_t max_queued_reads)
    : environment_(*environment),
      backend_(*environment->backend),
      readers_(std::move(readers)),
      long_read_pool_("store-read", /*max_threads=*/1, max_queued_reads) {
  for (const auto& [kind, reader] : readers_)
    pools_.try_emplace(kind, "store-read", /*max_threads=*/1, max_queued_reads);
  if (backend_.sharding() == nullptr) return;
  const auto serve = [this](const shardpb::Request& request, MonotonicTime deadline, auto done) {
    Serve(request, deadline, [] { return false; }, std::move(done));
  };
  for (const auto& [kind, reader] : readers_)
    backend_.sharding()->SetHandler(kind, cluster::Sharding::Callers::kRoot, serve);
  if (!readers_.contains(Kind::kUsage)) return;
  const auto cancel = [this](const shardpb::Request& request, MonotonicTime, auto done) {
    done(CancelUsage(request.cancel_usage().read_id()));
  };
  backend_.sharding()->SetHandler(Kind::kCancelUsage, cluster::Sharding::Callers::kRoot, cancel);
}

StoreReads::~StoreReads() {
  if (cluster::Sharding* const sharding = backend_.sharding()) {
    for (const auto& [kind, reader] : readers_)
      sharding->SetHandler(kind, cluster::Sharding::Callers::kRoot, nullptr);
    if (readers_.contains(Kind::kUsage))
      sharding->SetHandler(Kind::kCancelUsage, cluster::Sharding::Callers::kRoot, nullptr);
  }
  absl::MutexLock lock(&mutex_);
  mutex_.Await(absl::Condition(+[](std::set<Task*>* tasks) { return tasks->empty(); }, &tasks_));
}

MemoryBudget& StoreReads::requests_in_flight(const std::string& shard, Kind kind) {
  absl::MutexLock lock(&mutex_);
  return in_flight_.try_emplace({shard, kind}, kMaxStoreRequestsInFlight).first->second;
}

void StoreReads::Serve(shardpb::Request request, MonotonicTime deadline,
                       std::function<bool()> is_cancelled,
                       cluster::ShardCallback<shardpb::Response> done) {
  const std::shared_ptr<Task> task(
      new Task{std::move(request), deadline, std::move(is_cancelled), std::move(done)});
  {
    absl::MutexLock lock(&mutex_);
    tasks_.insert(task.get());
  }
  // Past changes are the same on every member that has applied them.
  if (task->request.has_change_page() &&
      task->request.change_page().last_revision() <= backend_.View()->revision()) {
    return Schedule(task);
  }
  // Limit the wait, so that a member without a quorum leaves the caller time to try another one.
  const MonotonicTime now = backend_.Now();
  const absl::Duration timeout = std::min(deadline - now, environment_.options.request_timeout) / 2;
  backend_.AwaitReadable(now + timeout, [this, task](group::Failure failure) {
    if (failure == group::Failure::kNone) return Schedule(task);
    Finish(*task, OtherShardError(ToStatus(failure)));
  });
}

void StoreReads::Schedule(std::shared_ptr<Task> task) {
  FairPool& pool = task->is_long ? long_read_pool_ : pools_.at(task->request.kind_case());
  const ClientId client{task->request.client().principal(), task->request.client().connection()};
  if (pool.Post(client, [this, task] { Run(task); })) return;
  Logger::LimitReached(environment_.options.logger, Limit::kWorkQueue);
  Finish(*task, ToStatus(group::Failure::kOverloaded));
}

void StoreReads::Run(std::shared_ptr<Task> task) {
  if (environment_.has_diverged) return Finish(*task, DivergedError());
  const auto is_abandoned = [&] {
    return environment_.stopping || task->is_cancelled_by_root || task->is_cancelled() ||
           backend_.Now() >= task->deadline;
  };
  const bool may_restart = task->request.has_usage() && !task->is_long;
  const MonotonicTime restart_time = backend_.Now() + kMaxShortStoreReadDuration;
  bool was_stopped = false;
  const auto must_stop = [&] {
    return was_stopped = is_abandoned() || (may_restart && backend_.Now() > restart_time);
  };
  if (!is_abandoned()) {
    const StoreReader reader = readers_.at(task->request.kind_case());
    ShardResult result = reader(task->request, *backend_.View(), {must_stop});
    if (result.ok() || !was_stopped) return Finish(*task, std::move(result));
  }
  // This case comes first, because the root would retry the errors below on another member.
  if (task->is_cancelled_by_root)
    return Finish(*task, absl::AbortedError("synod: the read of the store was canceled"));
  if (environment_.stopping) return Finish(*task, ToStatus(group::Failure::kStopped));
  if (is_abandoned())
    return Finish(*task, absl::DeadlineExceededError("synod: the read of the store timed out"));
  task->is_long = true;
  Schedule(std::move(task));
}

ShardResult StoreReads::CancelUsage(uint64_t read_id) {
  ShardResult result = absl::UnavailableError("synod: this member is not executing the read");
  absl::MutexLock lock(&mutex_);
  for (Task* const task : tasks_) {
    if (!task->request.has_usage() || task->request.usage().read_id() != read_id) continue;
    task->is_cancelled_by_root = true;
    result = shardpb::Response();
  }
  return result;
}

void StoreReads::Finish(Task& task, ShardResult result) {
  task.done(std::move(result));
  absl::MutexLock lock(&mutex_);
  tasks_.erase(&task);
}

}  // namespace synod::api
