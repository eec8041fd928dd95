// Runs a workload through the balancer's production classes in virtual time: the control loop's
// ViewUpdater, the Router and its policies, the BackendGate, and the retry rules.
//
// Deterministic. The calls and their work depend only on the workload, so two runs that differ in
// one mechanism show what that mechanism does.
#ifndef SYNOD_TESTS_BALANCING_SIMULATION_H_
#define SYNOD_TESTS_BALANCING_SIMULATION_H_

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "tests/balancing/workload.h"

namespace synod::balancing {

// What the balancer does by itself. The absence of kPolicy is round robin, and that of kLimit is a
// fixed limit that no workload reaches.
enum class Mechanism : uint8_t { kLimit, kPolicy, kEjection, kSlowStart, kRetries, kHedging };
inline constexpr std::array kMechanismNames = {"limit",      "policy",  "ejection",
                                               "slow start", "retries", "hedging"};

struct FlowResult {
  double success_rate() const { return static_cast<double>(successes) / calls; }

  int calls = 0;
  int successes = 0;
  int rejections = 0;
  int delays = 0;          // Attempts that waited for a limit.
  double useful_work = 0;  // The work of the successful calls.
};

struct Result {
  FlowResult Total() const;

  std::vector<FlowResult> flows;
  int ejections = 0;
  int limited_backends = 0;  // At the end of the load, summed over the balancers.
  // Attempts that an automatic limit delayed or rejected, although the same balancer had not just
  // seen calls like them miss their deadlines on that backend.
  int unjustified_interventions = 0;
  std::array<bool, kMechanismNames.size()> has_acted = {};  // If not, its absence changes nothing.
};

Result Simulate(const Workload& workload, std::optional<Mechanism> absent = std::nullopt);

// Returns the share of all calls that succeed only without `mechanism`, less the share that succeed
// only with it. `result` is that of Simulate(workload).
double MeasureLoss(const Workload& workload, const Result& result, Mechanism mechanism);

}  // namespace synod::balancing

#endif  // SYNOD_TESTS_BALANCING_SIMULATION_H_
