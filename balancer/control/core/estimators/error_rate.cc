#include "balancer/control/core/estimators/error_rate.h"

#include <algorithm>
#include <cmath>

namespace synod::balancer {
namespace {

// An error window covers this time or this many calls per backend, whichever is less.
constexpr double kErrorWindowSeconds = 30;
constexpr std::array<double, 2> kErrorWindowCalls = {50, 1000};
constexpr std::array<double, 2> kMinWindowErrors = {4.5, 9.5};
// Equal backends reach this log-likelihood ratio in about one of 250,000 windows.
constexpr double kMinErrorEvidence = 10;

// Returns the log-likelihood of a binomial sample at its own error rate.
double LogLikelihood(double errors, double responses) {
  const auto term = [&](double count) {
    return count > 1e-9 ? count * std::log(count / std::max(count, responses)) : 0;
  };
  return term(errors) + term(responses - errors);
}

// Returns by how much the error rate exceeds that of the other backends, or 0 if the difference is
// not significant.
//
// This is a G-test of the backend against the rest of the pool, summed over the methods. Unlike the
// success rate algorithm of gRFC A50, it works with as few as two backends.
double ExcessErrorRate(const PoolRecord& pool, const BackendRecord& record, ErrorWindow window) {
  double evidence = 0;
  double excess_errors = 0;
  double responses = 0;
  for (const auto& [id, sums] : record.methods) {
    const ErrorSums& own = sums.errors[window];
    const ErrorSums& all = pool.methods.at(id).errors[window];
    const ErrorSums others{all.responses - own.responses, all.errors - own.errors};
    responses += own.responses;
    if (all.errors < 1 || others.responses < 1) continue;
    const double excess = own.errors - own.responses * others.errors / others.responses;
    excess_errors += excess;
    evidence += std::copysign(LogLikelihood(own.errors, own.responses) +
                                  LogLikelihood(others.errors, others.responses) -
                                  LogLikelihood(all.errors, all.responses),
                              excess);
  }
  const bool is_significant =
      evidence >= kMinErrorEvidence && excess_errors >= kMinWindowErrors[window];
  return is_significant ? excess_errors / responses : 0;
}

// All backends decay at the same rate, so that their sums cover the same period.
void DecayErrors(PoolRecord& pool, double seconds) {
  for (const ErrorWindow window : {kShortWindow, kLongWindow}) {
    double responses = 1;
    for (const auto& [id, method] : pool.methods) responses += method.errors[window].responses;
    const double decay =
        std::min(std::exp(-seconds / kErrorWindowSeconds),
                 kErrorWindowCalls[window] * static_cast<double>(pool.backends.size()) / responses);
    for (BackendRecord& record : pool.backends) {
      for (auto& [id, sums] : record.methods) {
        ErrorSums& errors = sums.errors[window];
        errors = {errors.responses * decay, errors.errors * decay};
      }
    }
  }
}

}  // namespace

void ScoreErrors(PoolRecord& pool, double seconds) {
  for (BackendRecord& record : pool.backends) {
    Score& score = record.score;
    score.excess_error_rate = ExcessErrorRate(pool, record, kLongWindow);
    if (record.stats->unscored_errors.exchange(0) > 0) record.error_time = pool.update_time;
    // An avoided method causes no new errors, but the other backends' results add to the evidence.
    const absl::Duration age = pool.update_time - record.error_time;
    if (age == absl::ZeroDuration() || (record.avoided_methods.any() && age < absl::Seconds(1))) {
      score.current_excess_error_rate =
          std::max(score.excess_error_rate, ExcessErrorRate(pool, record, kShortWindow));
    }
  }
  DecayErrors(pool, seconds);
}

}  // namespace synod::balancer
