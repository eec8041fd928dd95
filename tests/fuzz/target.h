// A parser of bytes that other processes, disks or people wrote, and what must hold whatever these
// bytes are. Each stands in a file of its own in targets/.
//
// libFuzzer looks for inputs that break one (tests/fuzz.sh). What it finds stays in regressions/,
// which every run of the tests reads (replay_test.cc).
#ifndef SYNOD_TESTS_FUZZ_TARGET_H_
#define SYNOD_TESTS_FUZZ_TARGET_H_

#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::fuzz {

struct Target {
  // Of its file, too.
  const char* name;
  // Gives `input` to the parser. A rule that is broken ends the process by a CHECK; everything else
  // that must not happen is the sanitizers' to see. Leaves nothing behind.
  void (*run)(absl::string_view input);
  // Well-formed inputs to begin with.
  std::vector<std::string> (*seeds)();
  // The number of mutated inputs that fuzz_replay_test runs.
  int mutations = 1000;
};

extern const Target kAddresses;
extern const Target kApiSequences;
extern const Target kBackendResponses;
extern const Target kBackups;
extern const Target kClusterViews;
extern const Target kCommands;
extern const Target kConfigFiles;
extern const Target kEtcdRequests;
extern const Target kGrpcHeaders;
extern const Target kGrpcMessages;
extern const Target kHttp1Requests;
extern const Target kHttp2Requests;
extern const Target kLogFiles;
extern const Target kLogSegments;
extern const Target kPeerMessages;
extern const Target kSnapshots;
extern const Target kTokens;
extern const Target kTxnScripts;
extern const Target kValues;

// All of them.
const std::vector<Target>& Targets();

// Null when there is none of that name.
const Target* FindTarget(absl::string_view name);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_TARGET_H_
