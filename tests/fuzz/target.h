// Each fuzz target exercises a parser of untrusted data from peers, disks or users. The target
// checks invariants that must hold for any input. Each target has its own file in targets/.
//
// tests/fuzz.sh runs the targets under libFuzzer. Failing inputs are kept in regressions/ and
// replayed in every test run (replay_test.cc).
#ifndef SYNOD_TESTS_FUZZ_TARGET_H_
#define SYNOD_TESTS_FUZZ_TARGET_H_

#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::fuzz {

struct Target {
  // Name of the target and of its source file.
  const char* name;
  // Passes `input` to the parser and CHECK-fails if an invariant is violated. The sanitizers detect
  // memory errors and undefined behavior. Keeps no state between calls.
  void (*run)(absl::string_view input);
  // Returns well-formed inputs for the initial corpus.
  std::vector<std::string> (*seeds)();
  // The number of mutated inputs that fuzz_replay_test runs.
  int mutation_count = 1000;
};

extern const Target kAddresses;
extern const Target kApiSequences;
extern const Target kBackendResponses;
extern const Target kBackups;
extern const Target kClusterViews;
extern const Target kCommands;
extern const Target kConfigFiles;
extern const Target kEnvelopes;
extern const Target kEtcdRequests;
extern const Target kGrpcHeaders;
extern const Target kGrpcMessages;
extern const Target kHttp1Requests;
extern const Target kHttp2Requests;
extern const Target kLogFiles;
extern const Target kLogSegments;
extern const Target kPeerMessages;
extern const Target kResumableStreams;
extern const Target kSnapshots;
extern const Target kTokens;
extern const Target kTxnScripts;
extern const Target kValues;

// Returns all targets.
const std::vector<Target>& Targets();

// Returns the target named `name`, or null if there is none.
const Target* FindTarget(absl::string_view name);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_TARGET_H_
