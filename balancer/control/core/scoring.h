// Compares the latency and the errors of each backend with those of the pool.
//
// Every comparison is made per method, so an expensive method says nothing about the backend that
// served it, and neither does a request that fails everywhere. A difference counts only if it is
// statistically significant. Equal backends therefore get exactly the same score.
//
// Deterministic and not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_SCORING_H_
#define SYNOD_BALANCER_CONTROL_CORE_SCORING_H_

#include <array>
#include <bitset>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class Scorer {
 public:
  // Collects the samples of the backends in `view` and updates MethodClassStats::cost, unless that
  // was done very recently. Always sets Backend::score, Backend::avoided_methods and
  // View::long_lived_methods.
  void Update(MonotonicTime now, View& view);

 private:
  // Errors are counted over two windows. The short one detects a sudden failure after a long
  // healthy period, and the long one detects a low error rate.
  enum Window { kShort, kLong, kWindowCount };
  static constexpr double kPriorFailureRate = 0.1;
  struct ErrorSums {
    double responses = 0;
    double errors = 0;
  };
  // The decayed sums of one method, for one backend or for the pool.
  struct Sums {
    LatencySums latency;
    std::array<ErrorSums, kWindowCount> errors;
    int in_flight = 0;
    int unary_in_flight = 0;
    double open_seconds = 0;  // Decayed sum of the time that calls have spent in flight.
    double finished = 0;      // Decayed number of calls that have ended.
    // These fields count every status except OK as a failure, and are not summed for the pool.
    double failure_rate = kPriorFailureRate;  // Over the last few responses, however old they are.
    int consecutive_failures = 0;
    MonotonicTime failure_time;
  };
  struct Record {
    std::shared_ptr<BackendStats> stats;
    std::map<MethodId, Sums> methods = {};
    Score score = {};
    std::bitset<kMethodIdCount> avoided_methods = {};
    MonotonicTime error_time = MonotonicTime::InfinitePast();  // Time of the last server error.
  };
  struct Estimate;

  void SyncRecords(const View& view);
  void Collect();
  void OnBackendRecovered();
  void FindAvoidedMethods(const View& view);
  void FindLongLivedMethods(double seconds);
  void ScoreErrors(Record& record) const;
  // Returns by how much the error rate exceeds that of the other backends, or 0 if the difference
  // is not significant.
  double ExcessErrorRate(const Record& record, Window window) const;
  Estimate EstimateLatency(const Record& record, MethodClass method_class) const;
  void ScoreLatencies(MethodClass method_class, std::optional<size_t> leader_index, double seconds);
  void DecayErrors(double seconds);
  MethodClass ClassOf(MethodId method) const;

  std::vector<Record> records_;  // In the order of View::backends.
  std::map<MethodId, Sums> pool_;
  std::bitset<kMethodIdCount> long_lived_methods_;
  std::optional<MonotonicTime> update_time_;
  MonotonicTime next_reset_time_;  // See OnBackendRecovered().
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SCORING_H_
