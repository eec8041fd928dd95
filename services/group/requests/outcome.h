// How a client's call on a group ends.
#ifndef SYNOD_SERVICES_GROUP_REQUESTS_OUTCOME_H_
#define SYNOD_SERVICES_GROUP_REQUESTS_OUTCOME_H_

#include <cstdint>
#include <functional>

#include "services/kv/types.h"

namespace synod::group {

// Why the group, not the state machine, failed a call. api/error_table.h has etcd's words for each.
// The numbers travel between nodes.
enum class Failure : uint8_t {
  kNone = 0,
  kNoLeader = 1,             // no quorum in sight; nothing was proposed
  kTimeout = 2,              // outcome unknown
  kTimeoutLeaderFailed = 3,  // outcome unknown; the leader it went to has been replaced
  kOverloaded = 4,           // refused at once; nothing was proposed
  kStopped = 5,              // the node is shutting down
  kSuperseded = 6,           // another change of the members came first; nothing was changed
  kTimeoutNotApplied = 7,    // of a read: this node was too late to apply what it must show
};

struct ProposeOutcome {
  Failure failure = Failure::kNone;
  kv::Result result;  // when failure is kNone
};

// Run once, on a thread that answers clients (completion_pool.h).
using ProposeDone = std::function<void(ProposeOutcome)>;
using ReadableDone = std::function<void(Failure)>;

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_REQUESTS_OUTCOME_H_
