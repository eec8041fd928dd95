#include "services/tools/bench/load.h"

#include <unistd.h>

#include <algorithm>
#include <memory>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/log/logger.h"
#include "common/net/socket.h"
#include "etcd/auth.pb.h"
#include "services/tools/bench/client.h"
#include "services/tools/bench/compactor.h"
#include "services/tools/bench/load_worker.h"
#include "services/tools/bench/resource_usage.h"
#include "services/tools/bench/revision_table.h"
#include "services/tools/bench/schedule.h"
#include "services/tools/bench/watchers.h"

namespace synod::bench {
namespace {

using ProgressCallback = std::function<void(const Progress&)>;

absl::StatusOr<std::vector<Endpoint>> ResolveAll(const std::vector<std::string>& names) {
  std::vector<Endpoint> endpoints;
  for (const std::string& name : names) {
    ASSIGN_OR_RETURN(const auto addresses, Resolve(name, /*numeric_only=*/false));
    endpoints.push_back({name, addresses.front()});
  }
  return endpoints;
}

// Adds a token to the metadata of each endpoint.
absl::Status LogIn(const LoadOptions& options, TlsContext* tls, std::vector<Endpoint>& endpoints) {
  const size_t colon = options.user.find(':');
  etcdserverpb::AuthenticateRequest request;
  request.set_name(options.user.substr(0, colon));
  request.set_password(options.user.substr(colon + 1));
  for (Endpoint& endpoint : endpoints) {
    etcdserverpb::AuthenticateResponse response;
    RETURN_IF_ERROR(BlockingClient(endpoint, tls, options.call_timeout)
                        .Call("/etcdserverpb.Auth/Authenticate", request, &response));
    endpoint.metadata.Add(etcd::kTokenKey, response.token());
  }
  return absl::OkStatus();
}

// Preloads all keys. The transactions are small enough to stay within any server's limits. Larger
// ones would also inflate the memory use of etcd, which keeps a fixed number of requests in memory.
absl::Status PutAllKeys(const LoadOptions& options, const Endpoint& endpoint, TlsContext* tls) {
  constexpr int64_t kMaxTxnBytes = 64 << 10;
  Dataset dataset = options.dataset;
  dataset.txn_puts = std::min(
      std::clamp<int64_t>(kMaxTxnBytes / std::max<int64_t>(dataset.value_bytes, 1), 1, 100),
      dataset.keys);
  const RequestTemplate request(Operation::kTxn, dataset);
  int64_t next_key = 0;
  const auto source = [&]() -> std::optional<CallSpec> {
    if (next_key >= dataset.keys) return std::nullopt;
    const int64_t txn_first_key = std::min(next_key, dataset.keys - dataset.txn_puts);
    next_key += dataset.txn_puts;
    return CallSpec{&request, dataset.first_key + txn_first_key};
  };
  LoadWorkerOptions worker_options{
      .connections = {endpoint},
      .tls = tls,
      .in_flight_per_connection = dataset.value_bytes > kMaxTxnBytes ? 4 : 32,
      .call_timeout = options.call_timeout,
      .measurement_start = MonotonicTime()};
  const Schedule schedule(MonotonicTime(), MonotonicTime::InfiniteFuture(), absl::ZeroDuration());
  LoadWorker worker(std::move(worker_options), schedule, source);
  worker.Run();
  if (worker.failures().empty()) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(
      "failed to preload keys at ", endpoint.name, ": ", worker.failures().begin()->first,
      worker.completed_calls() == 0 ? "; is a cluster running there?" : ""));
}

MonotonicTime Now() {
  return SystemClock().Monotonic();
}

void SleepUntil(MonotonicTime wake_time) {
  std::this_thread::sleep_for(absl::ToChronoNanoseconds(wake_time - Now()));
}

absl::Duration TotalCpuTime(const std::vector<int>& pids) {
  absl::Duration total;
  for (const int pid : pids) total += ProcessCpuTime(pid).value_or(absl::ZeroDuration());
  return total;
}

// Waits until the disk is synced and the processes are idle. Returns how long they were busy.
absl::StatusOr<absl::Duration> Settle(const LoadOptions& options) {
  constexpr absl::Duration kWindow = absl::Milliseconds(200);
  constexpr absl::Duration kTimeout = absl::Minutes(5);
  for (const MonotonicTime begin = Now(); Now() - begin < kTimeout;) {
    RETURN_IF_ERROR(SyncAndCountDiskBytes(options.disk_directory).status());
    const MonotonicTime window_start = Now();
    const absl::Duration cpu_time = TotalCpuTime(options.pids);
    SleepUntil(window_start + kWindow);
    if (TotalCpuTime(options.pids) - cpu_time <= kWindow / 10) return window_start - begin;
  }
  return absl::DeadlineExceededError(
      absl::StrCat("--processes are still busy ", absl::FormatDuration(kTimeout),
                   " after the load; --disk needs an otherwise idle cluster"));
}

void AddFailures(const std::map<std::string, uint64_t>& failures, LoadResult& result) {
  for (const auto& [text, count] : failures) result.failures[text] += count;
}

// One run of a load: the workers, the clients that accompany them, and the measurements.
class LoadRun {
 public:
  LoadRun(const LoadOptions& options, std::vector<Endpoint> endpoints, TlsContext* tls)
      : options_(options),
        endpoints_(std::move(endpoints)),
        tls_(tls),
        client_(endpoints_.front(), tls, options.call_timeout) {
    for (const WeightedOperation& entry : options.mix) {
      requests_.emplace_back(entry.operation, options.dataset);
    }
  }

  // Writes and lists the keys, and starts the watchers.
  absl::Status Prepare();
  absl::StatusOr<LoadResult> Measure(const ProgressCallback& progress);

 private:
  // The number of completed calls and each process's CPU time, taken at the same moment.
  struct Sample {
    uint64_t calls = 0;
    std::map<int, absl::Duration> cpu_time;
  };

  bool measures_disk() const { return !options_.disk_directory.empty(); }
  const Endpoint& EndpointOf(int connection) const {
    return endpoints_[static_cast<size_t>(connection) % endpoints_.size()];
  }
  void MakeWorkers();
  // Blocks from `start` until `end`.
  void ReportProgress(MonotonicTime start, MonotonicTime end, const ProgressCallback& progress);
  Sample TakeSample() const;
  LoadResult MergeWorkerResults() const;
  void FinishWatchers(LoadResult& result);
  absl::Status FinishDiskMeasurement(LoadResult& result) const;

  const LoadOptions& options_;
  const std::vector<Endpoint> endpoints_;
  TlsContext* const tls_;  // May be null.
  const BlockingClient client_;
  std::vector<RequestTemplate> requests_;
  std::unique_ptr<RevisionTable> revisions_;  // Only for the Kubernetes load.
  std::unique_ptr<Watchers> watchers_;        // Only for the Kubernetes load.
  std::vector<std::unique_ptr<LoadWorker>> workers_;
  uint64_t initial_disk_bytes_ = 0;
  MonotonicTime begin_;  // Time at which the warm-up starts.
};

absl::Status LoadRun::Prepare() {
  if (options_.preload_keys) {
    RETURN_IF_ERROR(PutAllKeys(options_, endpoints_.front(), tls_));
    if (measures_disk()) RETURN_IF_ERROR(Settle(options_).status());
  }
  if (Contains(options_.mix, Operation::kKubernetes)) {
    revisions_ = std::make_unique<RevisionTable>(options_.dataset);
    RETURN_IF_ERROR(revisions_->List(client_));
    std::vector<Endpoint> endpoints;
    for (int i = 0; i < options_.watchers; ++i) endpoints.push_back(EndpointOf(i));
    watchers_ = std::make_unique<Watchers>(endpoints, tls_, revisions_.get());
  }
  if (measures_disk()) {
    ASSIGN_OR_RETURN(initial_disk_bytes_, SyncAndCountDiskBytes(options_.disk_directory));
  }
  return absl::OkStatus();
}

absl::StatusOr<LoadResult> LoadRun::Measure(const ProgressCallback& progress) {
  std::unique_ptr<Compactor> compactor;
  if (options_.compaction_interval > absl::ZeroDuration()) {
    compactor = std::make_unique<Compactor>(&client_, options_.compaction_interval);
  }
  begin_ = Now();
  MakeWorkers();
  std::vector<std::thread> threads;
  for (const auto& worker : workers_) threads.emplace_back([&worker] { worker->Run(); });
  const MonotonicTime measurement_start = begin_ + options_.warmup;
  ReportProgress(begin_, measurement_start, progress);
  const Sample before = TakeSample();
  ReportProgress(measurement_start, measurement_start + options_.duration, progress);
  for (std::thread& thread : threads) thread.join();

  LoadResult result = MergeWorkerResults();
  if (compactor != nullptr) {
    const Compactor::Result compacted = compactor->Stop();
    result.compactions = compacted.compactions;
    AddFailures(compacted.failures, result);
  }
  if (watchers_ != nullptr) FinishWatchers(result);
  if (measures_disk()) RETURN_IF_ERROR(FinishDiskMeasurement(result));
  const Sample after = TakeSample();
  const auto calls = static_cast<int64_t>(std::max<uint64_t>(after.calls - before.calls, 1));
  for (const auto& [pid, time] : after.cpu_time) {
    const auto earlier_sample = before.cpu_time.find(pid);
    if (earlier_sample == before.cpu_time.end()) continue;
    result.cpu_time_per_call[pid] = (time - earlier_sample->second) / calls;
  }
  return result;
}

void LoadRun::MakeWorkers() {
  const MonotonicTime measurement_start_time = begin_ + options_.warmup;
  const absl::Duration interval =
      options_.rate > 0 ? absl::Seconds(options_.threads / options_.rate) : absl::ZeroDuration();
  for (int i = 0; i < options_.threads; ++i) {
    LoadWorkerOptions worker_options{.connections = {},
                                     .tls = tls_,
                                     .in_flight_per_connection = options_.in_flight_per_connection,
                                     .call_timeout = options_.call_timeout,
                                     .measurement_start = measurement_start_time,
                                     .revisions = revisions_.get()};
    for (int c = i; c < options_.connections; c += options_.threads) {
      worker_options.connections.push_back(EndpointOf(c));
    }
    // Stagger the schedules so that the calls of all threads are evenly spaced.
    const Schedule schedule(begin_ + interval * i / options_.threads,
                            measurement_start_time + options_.duration, interval);
    const auto workload = std::make_shared<Workload>(
        &requests_, options_.mix, options_.dataset,
        static_cast<uint64_t>(options_.seed) * 1000 + static_cast<uint64_t>(i));
    workers_.push_back(std::make_unique<LoadWorker>(std::move(worker_options), schedule,
                                                    [workload] { return workload->Next(); }));
  }
}

void LoadRun::ReportProgress(MonotonicTime start, MonotonicTime end,
                             const ProgressCallback& progress) {
  for (MonotonicTime due = start, previous = start; previous < end;) {
    due = std::min(due + options_.progress_interval, end);
    SleepUntil(due);
    const MonotonicTime now = Now();
    Progress report;
    report.elapsed = now - begin_;
    report.interval = now - previous;
    previous = now;
    for (const auto& worker : workers_) {
      report.latency.Merge(worker->TakeRecentLatency());
      report.failures += worker->failed_calls();
    }
    if (progress) progress(report);
  }
}

LoadRun::Sample LoadRun::TakeSample() const {
  Sample sample;
  for (const auto& worker : workers_) sample.calls += worker->completed_calls();
  std::vector<int> pids_to_sample = options_.pids;
  pids_to_sample.push_back(getpid());
  for (const int pid : pids_to_sample) {
    // Skip processes that have exited.
    if (const auto time = ProcessCpuTime(pid); time.ok()) sample.cpu_time[pid] = *time;
  }
  return sample;
}

LoadResult LoadRun::MergeWorkerResults() const {
  LoadResult result;
  result.measured_duration = options_.duration;
  for (const auto& worker : workers_) {
    for (size_t i = 0; i < kOperationCount; ++i) {
      result.latency_by_operation[i].Merge(worker->latency()[i]);
      result.latency.Merge(worker->latency()[i]);
    }
    result.skipped_calls += worker->skipped_calls();
    AddFailures(worker->failures(), result);
  }
  return result;
}

void LoadRun::FinishWatchers(LoadResult& result) {
  const MonotonicTime start = Now();
  const Watchers::Result watched = watchers_->Finish(options_.call_timeout);
  result.kubernetes = {.events = watched.events, .watch_lag = Now() - start};
  for (const auto& worker : workers_) result.kubernetes->conflicts += worker->conflicts();
  AddFailures(watched.failures, result);
}

absl::Status LoadRun::FinishDiskMeasurement(LoadResult& result) const {
  ASSIGN_OR_RETURN(const absl::Duration settle_time, Settle(options_));
  ASSIGN_OR_RETURN(const uint64_t disk_bytes, SyncAndCountDiskBytes(options_.disk_directory));
  result.disk = {.written_bytes = disk_bytes - initial_disk_bytes_, .settle_time = settle_time};
  for (const auto& worker : workers_) result.disk->put_bytes += worker->put_bytes();
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<LoadResult> RunLoad(const LoadOptions& options,
                                   const std::function<void(const Progress&)>& progress) {
  ASSIGN_OR_RETURN(auto endpoints, ResolveAll(options.endpoints));
  const SystemClock clock;
  Logger log({.level = LogLevel::kError}, &clock);
  std::shared_ptr<TlsContext> tls;
  if (!options.tls.trusted_ca.empty()) {
    ASSIGN_OR_RETURN(tls, TlsContext::Load(TlsContext::Side::kClient, options.tls, &clock, &log));
  }
  if (!options.user.empty()) RETURN_IF_ERROR(LogIn(options, tls.get(), endpoints));
  for (const int pid : options.pids) RETURN_IF_ERROR(ProcessCpuTime(pid).status());
  LoadRun run(options, endpoints, tls.get());
  RETURN_IF_ERROR(run.Prepare());
  return run.Measure(progress);
}

}  // namespace synod::bench
