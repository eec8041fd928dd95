// Outcomes of client requests to a Paxos group.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_OUTCOME_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_OUTCOME_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "services/store/kv/model/types.h"

namespace synod::group {

// Failures that originate in the group rather than in the state machine. See api/wire/error_table.h
// for the corresponding etcd errors. The numeric values are part of the peer protocol.
enum class Failure : uint8_t {
  kNone = 0,
  kNoLeader = 1,             // No quorum is reachable. Nothing was proposed.
  kTimeout = 2,              // The outcome is unknown.
  kTimeoutLeaderFailed = 3,  // The leader changed, and the outcome is unknown.
  kOverloaded = 4,           // Rejected immediately. Nothing was proposed.
  kStopped = 5,              // The node is shutting down.
  kSuperseded = 6,           // Another membership change took effect instead.
  kTimeoutNotApplied = 7,    // A read timed out waiting for its slot to be applied locally.
};

// Returns whether a request that ended with `failure` may still have taken effect.
inline bool IsOutcomeUnknown(Failure failure) {
  using enum Failure;
  return failure != kNone && failure != kOverloaded && failure != kNoLeader;
}

struct ProposeOutcome {
  Failure failure = Failure::kNone;
  kv::Result result;      // Valid if `failure` is kNone.
  uint64_t sequence = 0;  // Identifies the command in the Timeline. 0 if it was rejected.
};

// Each callback runs exactly once, on a completion worker (completion_pool.h) unless the method
// that accepts the callback states otherwise.
using ProposeCallback = std::function<void(ProposeOutcome)>;
using ReadCallback = std::function<void(Failure)>;

// Runs callbacks on threads of its own.
class CompletionExecutor {
 public:
  using Completion = absl::AnyInvocable<void()>;

  virtual ~CompletionExecutor() = default;
  // Thread-safe. Must not block.
  virtual void Post(std::vector<Completion> completions) = 0;
};

// Receives the result of a command that this replica applies after its proposal has failed with an
// unknown outcome. PendingTable limits how many handlers wait, and for how long.
struct LateResultHandler {
  ProposeCallback done;  // Runs at most once, on a completion worker, and never with a failure.
  size_t bytes = 0;      // The memory that `done` holds.
};

struct ProposeOptions {
  // Receives the result if the command is applied after the proposal has failed. May be null.
  std::unique_ptr<LateResultHandler> late_handler{};
  // If not null, receives the callback for a small result instead of a completion worker. That
  // saves a thread handoff if the caller has to continue on its own thread anyway.
  CompletionExecutor* executor = nullptr;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_OUTCOME_H_
