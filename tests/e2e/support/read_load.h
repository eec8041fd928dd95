// A closed-loop read load, and functions that use the nodes' metrics to measure how the reads are
// distributed.
#ifndef SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_
#define SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_

#include <atomic>
#include <cstdint>
#include <string>
#include <thread>
#include <vector>

#include "tests/e2e/support/cluster.h"

namespace synod::e2e {

// Sends serializable reads of one key to `address` until Stop() is called or `limit` reads have
// completed.
class ReadLoad {
 public:
  static constexpr int64_t kUnlimited = INT64_MAX;

  ReadLoad(std::string address, int readers, int64_t limit = kUnlimited);
  ~ReadLoad();

  // Waits until `limit` reads have completed. Must not be called on an unlimited load.
  void Join();
  void Stop();
  int64_t failures() const { return failures_; }

 private:
  void Read();

  const std::string address_;
  std::atomic<int64_t> remaining_reads_;
  std::atomic<int64_t> failures_{0};
  std::vector<std::thread> threads_;
};

// Returns the number of reads that each node has served since it started, node 1 first.
std::vector<int64_t> ReadsServed(const Cluster& cluster);

// Waits until at least `count` more reads have been served and returns each node's share of them. A
// read load must be running. If no reads are served, the test fails and the shares are NaN.
std::vector<double> SharesOfNextReads(const Cluster& cluster, int64_t count);

// Returns each node's share of the reads served between the samples `before` and `after`.
std::vector<double> Shares(const std::vector<int64_t>& before, const std::vector<int64_t>& after);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_READ_LOAD_H_
