// Helpers shared by the bounded_work_*test.cc files. Those tests send expensive requests while
// measuring the latency of other clients' puts and the peak memory usage of each node.
//
// The functions report errors as test failures. BackgroundPutLoad must be used from one thread.
#ifndef SYNOD_TESTS_E2E_LIMITS_BOUNDED_WORK_H_
#define SYNOD_TESTS_E2E_LIMITS_BOUNDED_WORK_H_

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"

namespace synod::e2e {

// Limit on the peak resident set size of a node.
inline constexpr uint64_t kMaxNodeRssBytes = 1024 * kMiB;

// Returns a field of /proc/<pid>/status ("VmHWM", "VmRSS" or "RssAnon"), in bytes.
uint64_t ProcessMemoryBytes(pid_t pid, absl::string_view name);

void ExpectNodesRunningWithPeakRssBelow(Cluster& cluster, uint64_t max_rss_bytes);

// Runs four background clients that together send 200 puts per second.
class BackgroundPutLoad {
 public:
  explicit BackgroundPutLoad(const std::string& address);
  ~BackgroundPutLoad() { Stop(); }

  // Stops the clients and prints their statistics. Returns the first error, or an empty string.
  std::string Stop();

 private:
  static constexpr int kClients = 4;
  static constexpr absl::Duration kPutInterval = absl::Milliseconds(20);

  void Run(const std::string& address, int client_index);

  std::atomic<bool> stop_{false};
  absl::Mutex mutex_;
  int put_count_ = 0;
  absl::Duration max_latency_;
  std::string first_error_;
  std::vector<std::thread> threads_;
};

// Returns a transaction operation that reads the keys in [key, range_end).
etcdserverpb::RequestOp RangeOp(const std::string& key, const std::string& range_end);

// Writes 13 values of 1.4 MB each (18 MB in total) under the prefix "big/".
void PutBigValues(Client& client);

// Runs `body` on `thread_count` threads concurrently, passing it the index of the thread.
void RunConcurrently(int thread_count, const std::function<void(int)>& body);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_LIMITS_BOUNDED_WORK_H_
