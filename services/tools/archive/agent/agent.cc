#include "services/tools/archive/agent/agent.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "common/metrics/instruments.h"
#include "common/metrics/metrics_endpoint.h"
#include "common/thread/thread_worker.h"

namespace synod::archive {
namespace {

constexpr absl::Duration kMaxPollInterval = absl::Milliseconds(200);
constexpr absl::Duration kDelayAfterFailure = absl::Milliseconds(500);
// A stopping agent retries its last read, and then its last upload, for this long.
constexpr absl::Duration kMaxFinalStepTime = absl::Seconds(8);

bool IndicatesMisconfiguration(const absl::Status& status) {
  return absl::IsInvalidArgument(status) || absl::IsNotFound(status) ||
         absl::IsPermissionDenied(status) || absl::IsFailedPrecondition(status) ||
         absl::IsUnimplemented(status) || absl::IsUnauthenticated(status);
}

}  // namespace

Agent::Agent(const AgentEnvironment* environment)
    : environment_(*environment),
      start_time_(environment->clock.Monotonic()),
      poll_interval_(std::min(kMaxPollInterval, environment->options.upload_interval)),
      journal_(environment),
      tailer_(environment, &journal_),
      maintainer_(environment, &journal_) {}

absl::Status Agent::Run(absl::FunctionRef<bool(absl::Duration)> wait_for_stop) {
  ThreadWorker uploader("uploader");
  ThreadWorker maintainer("maintainer");
  uploader.Start(
      [&] { return RunStep(upload_, [&] { return journal_.Upload(/*flush=*/false); }); });
  maintainer.Start([&] { return RunStep(base_, [&] { return maintainer_.Step(); }); });
  ThreadWorker reporter("reporter");
  reporter.Start([&] {
    if (!is_stopping_) maintainer_.ReportProgress();
    return poll_interval_;
  });
  Tail(wait_for_stop);
  LogProgress("stopping");
  bool is_behind = false;
  if (fatal_error().ok() && progress().cluster) is_behind = !ReadRemainingChanges();
  is_stopping_ = true;
  uploader.Stop();  // Only one thread at a time may upload.
  absl::Status status = fatal_error();
  status.Update(Flush());
  LogProgress("stopped uploading");
  // A base can take minutes, so it is canceled. That disables the store and must follow the flush.
  environment_.source.CancelSnapshots();
  environment_.store.Cancel();
  maintainer.Stop();
  reporter.Stop();
  if (!status.ok() || !is_behind) return status;
  return absl::AbortedError(absl::StrCat("the archive may lack the changes after revision ",
                                         progress().uploaded.revision,
                                         "; run the agent again to archive them"));
}

void Agent::Tail(absl::FunctionRef<bool(absl::Duration)> wait_for_stop) {
  for (absl::Duration delay; !wait_for_stop(delay) && fatal_error().ok();) {
    const absl::StatusOr<Tailer::State> state = tailer_.Poll();
    if (!state.ok()) {
      NoteResult(read_, state.status());
      delay = kDelayAfterFailure;
    } else if (*state == Tailer::State::kBufferFull) {
      NoteResult(read_, absl::ResourceExhaustedError("the upload buffer is full"));
      delay = poll_interval_;
    } else if (*state == Tailer::State::kBehind) {
      delay = absl::ZeroDuration();
    } else {
      NoteResult(read_, absl::OkStatus());
      delay = poll_interval_;
    }
  }
}

bool Agent::ReadRemainingChanges() {
  tailer_.RequestFullSample();
  const MonotonicTime deadline = environment_.clock.Monotonic() + kMaxFinalStepTime;
  while (environment_.clock.Monotonic() < deadline && fatal_error().ok()) {
    const absl::StatusOr<Tailer::State> state = tailer_.Poll();
    NoteResult(read_, state.status());
    if (state.ok() && *state == Tailer::State::kCaughtUp) return true;
    if (!state.ok() || *state == Tailer::State::kBufferFull) absl::SleepFor(poll_interval_);
  }
  return false;
}

absl::Duration Agent::RunStep(Operation& operation,
                              absl::FunctionRef<absl::StatusOr<bool>()> step) {
  if (is_stopping_) return absl::InfiniteDuration();
  const absl::StatusOr<bool> has_worked = step();
  // Stopping cancels the work in progress, which must not be reported as a failure.
  if (is_stopping_ || (has_worked.ok() && !*has_worked)) return poll_interval_;
  NoteResult(operation, has_worked.status());
  return has_worked.ok() ? absl::ZeroDuration() : kDelayAfterFailure;
}

absl::Status Agent::Flush() {
  const MonotonicTime deadline = environment_.clock.Monotonic() + kMaxFinalStepTime;
  while (true) {
    const absl::StatusOr<bool> has_uploaded = journal_.Upload(/*flush=*/true);
    if (has_uploaded.value_or(false)) continue;
    if (!absl::IsUnavailable(has_uploaded.status()) || environment_.clock.Monotonic() >= deadline)
      return has_uploaded.status();
    absl::SleepFor(poll_interval_);
  }
}

void Agent::LogProgress(const char* message) const {
  const Progress current = progress();
  environment_.logger.Info(message)
      .WithNumber("pending_bytes", current.buffered_bytes)
      .With("archived_revision", current.uploaded.revision);
}

void Agent::NoteResult(Operation& operation, const absl::Status& status) {
  Logger& logger = environment_.logger;
  if (status.ok()) {
    if (!operation.last_error.empty())
      logger.Info("operation recovered").With("operation", operation.name);
    operation.last_error.clear();
    return;
  }
  ++operation.failures;
  // A wrong flag should fail at startup, where the operator sees it. After the first upload, the
  // same errors may be temporary, and exiting would discard the buffered changes.
  if (absl::IsAlreadyExists(status) ||
      (progress().uploaded_bytes == 0 && IndicatesMisconfiguration(status))) {
    absl::MutexLock lock(&mutex_);
    fatal_error_.Update(status);
  } else if (operation.last_error != status.ToString()) {
    operation.last_error = status.ToString();
    logger.Warn("operation failed and will be retried")
        .With("operation", operation.name)
        .With("error", status.message());
  }
}

absl::Status Agent::fatal_error() const {
  absl::MutexLock lock(&mutex_);
  return fatal_error_;
}

absl::Duration Agent::Lag() const {
  const int64_t restorable_ms = progress().restorable.time_ms;
  if (restorable_ms == 0) return environment_.clock.Monotonic() - start_time_;
  return absl::Milliseconds(std::max<int64_t>(0, environment_.NowMillis() - restorable_ms));
}

HttpResponse Agent::Metrics() const {
  const Progress current = progress();
  std::vector<prometheus::MetricFamily> families;
  const auto add = [&](const prometheus::MetricFamily& family, auto value) {
    AddSample(families.emplace_back(family), {}, static_cast<double>(value));
  };
  add(GaugeFamily("synod_backup_agent_lag_seconds", "Age of the newest restorable state"),
      absl::ToDoubleSeconds(Lag()));
  add(GaugeFamily("synod_backup_agent_revision", "Newest restorable revision"),
      current.restorable.revision);
  add(GaugeFamily("synod_backup_agent_last_base_timestamp_seconds",
                  "Unix time of the newest base, or 0"),
      maintainer_.last_base_ms() / 1000);
  add(GaugeFamily("synod_backup_agent_buffered_bytes",
                  "Size of the changes that await their upload"),
      current.buffered_bytes);
  add(CounterFamily("synod_backup_agent_uploaded_bytes_total",
                    "Uncompressed size of the uploaded changes"),
      current.uploaded_bytes);
  add(CounterFamily("synod_backup_agent_gaps_total",
                    "Number of compactions that overtook the agent"),
      tailer_.gap_count());
  auto& failures = families.emplace_back(
      CounterFamily("synod_backup_agent_failures_total", "Number of failed attempts"));
  for (const Operation* operation : {&read_, &upload_, &base_}) {
    AddSample(failures, {{"operation", operation->name}}, static_cast<double>(operation->failures));
  }
  AddSample(failures, {{"operation", "retention"}},
            static_cast<double>(maintainer_.retention_failures()));
  AppendProcessMetrics(families);
  return MakeMetricsResponse(families);
}

std::map<std::string, HttpHandler> Agent::HttpHandlers() const {
  const auto readiness = [this](const HttpQuery&) -> HttpResponse {
    if (const std::string problem = maintainer_.Problem(); !problem.empty())
      return {.status = 503, .body = problem + "\n"};
    if (!progress().has_base) return {.status = 503, .body = "waiting for a base\n"};
    const absl::Duration lag = Lag();
    if (lag <= environment_.options.max_lag()) return {.body = "ok\n"};
    return {.status = 503, .body = absl::StrCat("lagging by ", absl::FormatDuration(lag), "\n")};
  };
  return {{"/metrics", [this](const HttpQuery&) { return Metrics(); }},
          {"/livez", [](const HttpQuery&) { return HttpResponse{.body = "ok\n"}; }},
          {"/readyz", readiness}};
}

}  // namespace synod::archive
