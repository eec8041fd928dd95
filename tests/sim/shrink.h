// Minimizes the fault schedule of a failing run by repeatedly removing groups of faults, as long as
// the run still violates the same rule. This is the ddmin algorithm from Zeller and Hildebrandt,
// "Simplifying and Isolating Failure-Inducing Input" (TSE 2002).
#ifndef SYNOD_TESTS_SIM_SHRINK_H_
#define SYNOD_TESTS_SIM_SHRINK_H_

#include <functional>
#include <string>

#include "absl/strings/string_view.h"
#include "tests/sim/faults/fault.h"
#include "tests/sim/run.h"

namespace synod::sim {

// Extracts the label of the violated rule, such as "O1" (see docs/internals/testing.md), from a
// failure message. Returns an empty string if the message has no label.
std::string ParseViolatedRule(absl::string_view failure);

// RunInSubprocess() runs the simulation in a child process. It returns the label of the violated
// rule, or an empty string if the run passes. If a signal kills the child (for example after a
// failed CHECK), the result is kCrashLabel. The caller must be single-threaded.
inline constexpr absl::string_view kCrashLabel = "crash";
std::string RunInSubprocess(const RunSpec& spec);

// Returns a subset of `schedule` for which `still_fails` returns true. The result is minimal:
// removing any single fault would make the run pass. However, shrinking stops after `max_runs`
// calls to `still_fails`, even if the result is not yet minimal. Requires that
// still_fails(schedule) is true.
Schedule Shrink(Schedule schedule, int max_runs,
                const std::function<bool(const Schedule&)>& still_fails);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHRINK_H_
