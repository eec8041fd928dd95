#include "tests/bench/load/load.h"

#include <unistd.h>

#include <algorithm>
#include <memory>
#include <thread>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/net/socket.h"
#include "tests/bench/load/cpu_time.h"
#include "tests/bench/load/schedule.h"
#include "tests/bench/load/worker.h"

namespace synod::bench {
namespace {

using Workers = std::vector<std::unique_ptr<Worker>>;

absl::StatusOr<std::vector<Endpoint>> ResolveAll(const std::vector<std::string>& names) {
  std::vector<Endpoint> endpoints;
  for (const std::string& name : names) {
    const auto addresses = Resolve(name, /*numeric_only=*/false);
    if (!addresses.ok()) return addresses.status();
    endpoints.push_back({name, addresses->front()});
  }
  return endpoints;
}

// Preloads all keys. The transactions are small enough to stay within any server's limits.
absl::Status PutAllKeys(const LoadOptions& options, const Endpoint& endpoint, TlsContext* tls) {
  constexpr int64_t kMaxTxnBytes = 512 << 10;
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
  WorkerOptions worker_options{.connections = {endpoint},
                               .tls = tls,
                               .in_flight_per_connection = 4,
                               .call_timeout = options.call_timeout,
                               .measurement_start = absl::ZeroDuration()};
  const Schedule schedule(absl::ZeroDuration(), absl::InfiniteDuration(), absl::ZeroDuration());
  Worker worker(std::move(worker_options), schedule, source);
  worker.Run();
  if (worker.failures().empty()) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(
      "failed to preload keys at ", endpoint.name, ": ", worker.failures().begin()->first,
      worker.completed_calls() == 0 ? "; is a cluster running there?" : ""));
}

Workers MakeWorkers(const LoadOptions& options, const std::vector<Endpoint>& endpoints,
                    const std::vector<RequestTemplate>& requests, TlsContext* tls,
                    absl::Duration begin) {
  const absl::Duration measurement_start_time = begin + options.warmup;
  const absl::Duration interval =
      options.rate > 0 ? absl::Seconds(options.threads / options.rate) : absl::ZeroDuration();
  Workers workers;
  for (int i = 0; i < options.threads; ++i) {
    WorkerOptions worker_options{.connections = {},
                                 .tls = tls,
                                 .in_flight_per_connection = options.in_flight_per_connection,
                                 .call_timeout = options.call_timeout,
                                 .measurement_start = measurement_start_time};
    for (int c = i; c < options.connections; c += options.threads) {
      worker_options.connections.push_back(endpoints[static_cast<size_t>(c) % endpoints.size()]);
    }
    // Stagger the schedules so that the calls of all threads are evenly spaced.
    const Schedule schedule(begin + interval * i / options.threads,
                            measurement_start_time + options.duration, interval);
    const auto workload = std::make_shared<Workload>(
        &requests, options.mix, options.dataset, options.seed * 1000 + static_cast<uint64_t>(i));
    workers.push_back(std::make_unique<Worker>(std::move(worker_options), schedule,
                                               [workload] { return workload->Next(); }));
  }
  return workers;
}

// The number of completed calls and each process's CPU time, taken at the same moment.
struct Sample {
  uint64_t calls = 0;
  std::map<int, absl::Duration> cpu_time;
};

Sample TakeSample(const LoadOptions& options, const Workers& workers) {
  Sample sample;
  for (const auto& worker : workers) sample.calls += worker->completed_calls();
  std::vector<int> pids_to_sample = options.pids;
  pids_to_sample.push_back(getpid());
  for (const int pid : pids_to_sample) {
    // Skip processes that have exited.
    if (const auto time = ProcessCpuTime(pid); time.ok()) sample.cpu_time[pid] = *time;
  }
  return sample;
}

void SleepUntil(absl::Duration wake_time) {
  std::this_thread::sleep_for(absl::ToChronoNanoseconds(wake_time - SystemClock().Monotonic()));
}

// Blocks until `end`, calling `progress` once per second. Elapsed time is relative to `begin`.
void ReportProgressUntil(const Workers& workers, absl::Duration begin, absl::Duration end,
                         const std::function<void(const Progress&)>& progress) {
  for (absl::Duration now = SystemClock().Monotonic(); now < end;) {
    SleepUntil(std::min(now + absl::Seconds(1), end));
    now = SystemClock().Monotonic();
    Progress current_progress{.elapsed = now - begin};
    for (const auto& worker : workers) {
      current_progress.calls += worker->completed_calls();
      current_progress.failures += worker->failed_calls();
    }
    if (progress) progress(current_progress);
  }
}

}  // namespace

absl::StatusOr<LoadResult> RunLoad(const LoadOptions& options,
                                   const std::function<void(const Progress&)>& progress) {
  const auto endpoints = ResolveAll(options.endpoints);
  if (!endpoints.ok()) return endpoints.status();
  const SystemClock clock;
  Logger log({.level = LogLevel::kError}, &clock);
  std::shared_ptr<TlsContext> tls;
  if (!options.trusted_ca_file.empty()) {
    const TlsFiles files{.certificate = {}, .key = {}, .trusted_ca = options.trusted_ca_file};
    auto tls_context = TlsContext::Load(TlsContext::Side::kClient, files, &clock, &log);
    if (!tls_context.ok()) return tls_context.status();
    tls = *std::move(tls_context);
  }
  for (const int pid : options.pids) {
    if (const auto time = ProcessCpuTime(pid); !time.ok()) return time.status();
  }
  if (options.preload_keys) {
    if (absl::Status put_status = PutAllKeys(options, endpoints->front(), tls.get());
        !put_status.ok())
      return put_status;
  }
  std::vector<RequestTemplate> requests;
  for (const WeightedOperation& entry : options.mix)
    requests.emplace_back(entry.operation, options.dataset);

  const absl::Duration begin = SystemClock().Monotonic();
  const absl::Duration measurement_start_time = begin + options.warmup;
  const Workers workers = MakeWorkers(options, *endpoints, requests, tls.get(), begin);
  std::vector<std::thread> threads;
  for (const auto& worker : workers) threads.emplace_back([&worker] { worker->Run(); });
  ReportProgressUntil(workers, begin, measurement_start_time, progress);
  const Sample before = TakeSample(options, workers);
  ReportProgressUntil(workers, begin, measurement_start_time + options.duration, progress);
  const Sample after = TakeSample(options, workers);
  for (std::thread& thread : threads) thread.join();

  LoadResult result;
  result.measured_duration = options.duration;
  for (const auto& worker : workers) {
    for (size_t i = 0; i < kOperationCount; ++i) {
      result.latency_by_operation[i].Merge(worker->latency()[i]);
      result.latency.Merge(worker->latency()[i]);
    }
    result.skipped_calls += worker->skipped_calls();
    for (const auto& [text, count] : worker->failures()) result.failures[text] += count;
  }
  const auto calls = static_cast<int64_t>(std::max<uint64_t>(after.calls - before.calls, 1));
  for (const auto& [pid, time] : after.cpu_time) {
    const auto earlier_sample = before.cpu_time.find(pid);
    if (earlier_sample == before.cpu_time.end()) continue;
    result.cpu_time_per_call[pid] = (time - earlier_sample->second) / calls;
  }
  return result;
}

}  // namespace synod::bench
