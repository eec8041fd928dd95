// The agent behind `synodctl backup run`. The tailer, the journal's uploads and the maintainer each
// have a thread, so that neither a base nor a failing bucket stops the reading of changes. Those
// three classes make all decisions. This class adds the threads, the retries and the monitoring.
//
// The agent runs outside the cluster and polls for logical changes. The members keep no state for
// it, so a slow or stopped agent never delays a compaction. If a compaction overtakes the agent,
// the archive has a gap until the next base. docs/internals/archive-format.md defines the terms.
//
// Run() must be called at most once. The HTTP handlers are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_AGENT_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_AGENT_H_

#include <atomic>
#include <cstdint>
#include <map>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "common/http/server/endpoints.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/agent/journal.h"
#include "services/tools/archive/agent/maintainer.h"
#include "services/tools/archive/agent/tailer.h"

namespace synod::archive {

class Agent {
 public:
  // `environment` must outlive the agent.
  explicit Agent(const AgentEnvironment* environment);

  // Archives the cluster until `wait_for_stop`, which blocks for at most the given time, returns
  // true. Then reads the remaining changes for a few seconds, and returns an error if it cannot
  // read and upload all of them. Returns early if an error before the first upload indicates a
  // misconfiguration, or if the cluster's history contradicts the archive. Retries after all other
  // errors.
  absl::Status Run(absl::FunctionRef<bool(absl::Duration)> wait_for_stop);

  Progress progress() const { return journal_.progress(); }

  // Returns the handlers of /metrics, /livez and /readyz. They must not outlive the agent.
  std::map<std::string, HttpHandler> HttpHandlers() const;

 private:
  // The results of one thread's work.
  struct Operation {
    const char* name;
    std::atomic<uint64_t> failures = 0;
    std::string last_error = {};  // Empty after a success.
  };

  void Tail(absl::FunctionRef<bool(absl::Duration)> wait_for_stop);
  // Returns true if the tailer has caught up with the cluster.
  bool ReadRemainingChanges();
  // Calls `step`, which returns whether it has done any work. Returns the delay until the next
  // call.
  absl::Duration RunStep(Operation& operation, absl::FunctionRef<absl::StatusOr<bool>()> step);
  absl::Status Flush();
  void LogProgress(const char* message) const;
  // Counts a failure, and either logs it or records it as the fatal error that ends Run().
  void NoteResult(Operation& operation, const absl::Status& status);
  absl::Status fatal_error() const;
  // Returns the age of the newest restorable state, or the agent's uptime if there is none.
  absl::Duration Lag() const;
  HttpResponse Metrics() const;

  const AgentEnvironment& environment_;
  const MonotonicTime start_time_;
  const absl::Duration poll_interval_;
  Journal journal_;
  Tailer tailer_;
  Maintainer maintainer_;
  Operation read_{"read"};
  Operation upload_{"upload"};
  Operation base_{"base"};
  std::atomic<bool> is_stopping_ = false;
  mutable absl::Mutex mutex_;
  absl::Status fatal_error_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_AGENT_H_
