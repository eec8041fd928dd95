// Exit codes of the simulator programs.
#ifndef SYNOD_TESTS_SIM_EXIT_CODES_H_
#define SYNOD_TESTS_SIM_EXIT_CODES_H_

namespace synod::sim {

inline constexpr int kExitSuccess = 0;
inline constexpr int kExitViolation = 1;  // A check failed.
inline constexpr int kExitUsage = 2;

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_EXIT_CODES_H_
