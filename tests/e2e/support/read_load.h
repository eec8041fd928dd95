// Generates a closed-loop read load, and uses the nodes' metrics to measure how the reads are
// distributed among the nodes.
#ifndef SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_
#define SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_

#include <atomic>
#include <cstdint>
#include <string>
#include <thread>
#include <vector>

#include "tests/e2e/support/cluster.h"

namespace synod::e2e {

// Sends serializable reads of one key to `address` until Stop() is called or `max_reads` reads have
// completed.
class ReadLoad {
 public:
  static constexpr int64_t kUnlimited = INT64_MAX;

  ReadLoad(std::string address, int reader_count, int64_t max_reads = kUnlimited);
  ~ReadLoad();

  // Waits until `max_reads` reads have completed. Must not be called if the number of reads is
  // unlimited.
  void Join();
  void Stop();
  int64_t failure_count() const { return failure_count_; }

 private:
  void Read();

  const std::string address_;
  std::atomic<int64_t> remaining_reads_;
  std::atomic<int64_t> failure_count_{0};
  std::vector<std::thread> threads_;
};

// Returns the number of reads that each node has served since it started, in node order.
std::vector<int64_t> ReadCountsByNode(const Cluster& cluster);

// Waits until at least `count` more reads have been served and returns the fraction of them that
// each node served. A read load must be running. If no reads are served, the test fails and the
// fractions are NaN.
std::vector<double> MeasureReadFractions(const Cluster& cluster, int64_t count);

// Returns the fraction of the reads that each node served between `before` and `after`, which are
// results of ReadCountsByNode().
std::vector<double> ReadFractions(const std::vector<int64_t>& before,
                                  const std::vector<int64_t>& after);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_
