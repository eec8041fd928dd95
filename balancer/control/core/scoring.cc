#include "balancer/control/core/scoring.h"

#include <algorithm>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "balancer/control/core/estimators/error_rate.h"
#include "balancer/control/core/estimators/latency.h"
#include "balancer/control/core/estimators/long_lived_methods.h"
#include "balancer/control/core/estimators/method_avoidance.h"
#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kMinScoringInterval = absl::Milliseconds(40);

// Gives `pool` one record for each backend in `view`.
void SyncRecords(PoolRecord& pool, const View& view) {
  if (!std::ranges::equal(pool.backends, view.backends, {}, &BackendRecord::stats,
                          &Backend::stats)) {
    std::vector<BackendRecord> previous = std::exchange(pool.backends, {});
    absl::flat_hash_map<const BackendStats*, BackendRecord*> records;
    for (BackendRecord& record : previous) records[record.stats.get()] = &record;
    for (const Backend& backend : view.backends) {
      const auto found = records.extract(backend.stats.get());
      pool.backends.push_back(found ? std::move(*found.mapped()) : BackendRecord{backend.stats});
    }
  }
  // The calls that failed or waited during an outage say nothing about the backend afterward.
  for (size_t i = 0; i < pool.backends.size(); ++i) {
    const BackendState state = view.backends[i].state;
    if (state == BackendState::kReady || state == BackendState::kEjected) continue;
    for (auto& [id, sums] : pool.backends[i].methods) {
      sums.latency = {};
      sums.errors = {};
      sums.consecutive_failures = 0;
    }
  }
}

void CollectSamples(PoolRecord& pool) {
  for (BackendRecord& record : pool.backends) {
    record.stats->samples.Drain([&](const MethodSamples& samples) {
      MethodSums& sums = record.methods[samples.method];
      AddLatencySamples(pool, samples, sums);
      AddFailureSamples(samples, pool.update_time, sums);
      sums.in_flight += samples.started - samples.finished;
      sums.unary_in_flight += samples.unary_in_flight;
      for (ErrorSums& window : sums.errors) {
        window.responses += samples.responses;
        window.errors += samples.errors;
      }
      sums.finished += samples.finished;
    });
  }
}

void ComputeTotals(PoolRecord& pool) {
  for (auto& [id, method] : pool.methods) method = {};
  for (const BackendRecord& record : pool.backends) {
    for (const auto& [id, sums] : record.methods) {
      MethodSums& total = pool.methods[id];
      total.latency.Add(sums.latency);
      total.in_flight += sums.in_flight;
      total.open_seconds += sums.open_seconds;
      total.finished += sums.finished;
      for (const ErrorWindow window : {kShortWindow, kLongWindow}) {
        total.errors[window].responses += sums.errors[window].responses;
        total.errors[window].errors += sums.errors[window].errors;
      }
    }
  }
}

}  // namespace

void Scorer::Update(MonotonicTime now, View& view) {
  SyncRecords(pool_, view);
  for (BackendRecord& record : pool_.backends) record.score.current_excess_error_rate = 0;
  if (const absl::Duration elapsed = now - pool_.update_time; elapsed >= kMinScoringInterval) {
    const double seconds = elapsed == absl::InfiniteDuration() ? 0 : absl::ToDoubleSeconds(elapsed);
    pool_.update_time = now;
    CollectSamples(pool_);
    ComputeTotals(pool_);
    // The order matters. The errors depend on the avoided methods, and the costs depend on the
    // errors and on the long-lived methods.
    if (view.generic) {
      // An idle pool is not updated, so after a long gap, the calls in flight have only just begun.
      constexpr double kMaxOpenSeconds = 0.25;
      FindLongLivedMethods(pool_, std::min(seconds, kMaxOpenSeconds));
      for (BackendRecord& record : pool_.backends) record.avoided_methods.reset();
      if (NeedsOfPolicy(view.policy).method_avoidance) FindAvoidedMethods(pool_);
    }
    ScoreErrors(pool_, seconds);
    ScoreLatencies(pool_, MethodClass::kRead, view.leader_index, seconds);
    if (!view.generic) ScoreLatencies(pool_, MethodClass::kWrite, std::nullopt, seconds);
  }
  for (size_t i = 0; i < pool_.backends.size(); ++i) {
    view.backends[i].score = pool_.backends[i].score;
    view.backends[i].avoided_methods = pool_.backends[i].avoided_methods;
  }
  view.long_lived_methods = pool_.long_lived_methods;
}

}  // namespace synod::balancer
