// A continuous write load that records acknowledged writes so that they can be verified later.
//
// Each writer has its own connection and its own keys. It puts each key once and never retries, so
// a version above 1 means that a write was applied twice. Each writer also increments its own
// counter with compare-and-swap. If an increment is applied twice, the counter's value differs from
// its version. If an increment is lost, the counter is below the last acknowledged value.
#ifndef SYNOD_TESTS_E2E_SUPPORT_WRITE_LOAD_H_
#define SYNOD_TESTS_E2E_SUPPORT_WRITE_LOAD_H_

#include <atomic>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "absl/base/config.h"
#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "tests/e2e/support/client.h"

namespace synod::e2e {

// Factor for timeouts. Sanitizers slow down the servers about this much.
#if defined(ABSL_HAVE_THREAD_SANITIZER) || defined(ABSL_HAVE_ADDRESS_SANITIZER)
inline constexpr int kSanitizerSlowdown = 10;
#else
inline constexpr int kSanitizerSlowdown = 1;
#endif

class WriteLoad {
 public:
  // Starts `writers` threads that write through `endpoint` until Stop() is called. A write fails
  // after `write_timeout`, but may still take effect.
  WriteLoad(Endpoint endpoint, int writers, absl::Duration write_timeout = absl::Milliseconds(500));
  ~WriteLoad();

  void Stop();

  size_t AcknowledgedCount() const;
  // Returns the distinct errors from failed puts.
  std::set<std::string> Errors() const;
  // Waits until `count` more writes have been acknowledged. Returns false on timeout.
  bool AwaitMoreWrites(size_t count, absl::Duration timeout) const;
  // Returns the longest time that any single writer went without an acknowledgment between `since`
  // and `until`. Time after the last acknowledgment is not counted. Pauses are measured per writer,
  // so progress by other writers does not hide a stalled one.
  absl::Duration LongestPause(absl::Time since, absl::Time until = absl::InfiniteFuture()) const;

  // Reads all keys back through `endpoint` and returns a one-line description of each write that
  // was lost, has the wrong value or was applied twice. Returns at most ten descriptions. Must be
  // called after Stop().
  std::vector<std::string> Verify(const Endpoint& endpoint) const;

 private:
  struct AckedWrite {  // acknowledged_writes_ is sorted by ack_time.
    absl::Time ack_time;
    int writer = 0;
    std::string key;
  };
  // The last acknowledged value of a counter, and the highest value known to have been written. The
  // latter can be higher, because an increment may be applied even if its request returns an error.
  struct Counter {
    int64_t acknowledged_value = 0;
    int64_t known_value = 0;
  };

  void RunWriter(int writer);
  void PutNewKey(Client& client, int writer, const std::string& key);
  void IncrementCounter(Client& client, const std::string& key, Counter& counter);

  const Endpoint endpoint_;
  const absl::Duration write_timeout_;
  std::atomic<bool> is_stopping_{false};
  std::vector<Counter> counters_;  // One per writer. Other threads read it only after Stop().
  mutable absl::Mutex mutex_;
  std::vector<AckedWrite> acknowledged_writes_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> errors_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::thread> threads_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_WRITE_LOAD_H_
