// The watchers of the Kubernetes load. Like an API server, each one watches all keys with prev_kv
// on a connection of its own. The watchers share a background thread and verify every event. A
// broken stream is reported as a failure and is not resumed.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_WATCHERS_H_
#define SYNOD_SERVICES_TOOLS_BENCH_WATCHERS_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/net/event_loop.h"
#include "services/tools/bench/client.h"
#include "services/tools/bench/revision_table.h"

namespace synod::bench {

class Watchers {
 public:
  struct Result {
    uint64_t events = 0;                       // Total across all watchers.
    std::map<std::string, uint64_t> failures;  // Number of failures per error message.
  };

  // Starts one watcher per endpoint, from the revision after `written->latest()`. The writers must
  // not have started yet. `tls` may be null. Both pointers must outlive this object.
  Watchers(const std::vector<Endpoint>& endpoints, TlsContext* tls, const RevisionTable* written);
  ~Watchers();

  // Waits until every watcher has received all writes, or until no event has arrived for `timeout`.
  // Call this once, after the writers have finished.
  Result Finish(absl::Duration timeout);

 private:
  class Stream;

  void StopWhenCaughtUp(absl::Duration timeout);

  const RevisionTable& written_;
  const SystemClock clock_;
  EventLoop loop_{&clock_};
  std::vector<std::unique_ptr<Stream>> streams_;
  MonotonicTime last_activity_time_;
  Result result_;
  std::thread thread_;
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_WATCHERS_H_
