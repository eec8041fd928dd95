// Compacts the history periodically on a background thread. As in the Kubernetes API server, each
// compaction discards the history before the revision that was current one interval earlier.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_COMPACTOR_H_
#define SYNOD_SERVICES_TOOLS_BENCH_COMPACTOR_H_

#include <cstdint>
#include <map>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/thread/thread_worker.h"
#include "services/tools/bench/client.h"

namespace synod::bench {

class Compactor {
 public:
  struct Result {
    uint64_t compactions = 0;
    std::map<std::string, uint64_t> failures;  // Number of failures per error message.
  };

  // `client` must outlive the compactor.
  Compactor(const BlockingClient* client, absl::Duration interval);

  // Waits for the call in progress, if any, and stops the thread.
  Result Stop();

 private:
  absl::Status RunOnce();

  const BlockingClient& client_;
  int64_t next_revision_ = 0;  // Revision of the next compaction.
  int64_t compacted_revision_ = 0;
  Result result_;
  ThreadWorker worker_{"compactor"};
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_COMPACTOR_H_
