// What only the leader knows of a lease: how long it has left. Asked for by clients anywhere.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LEASE_QUERY_H_
#define SYNOD_SERVICES_GROUP_LEADER_LEASE_QUERY_H_

#include <cstdint>
#include <functional>
#include <vector>

#include "services/group/requests/outcome.h"

namespace synod::group {

struct LeaseQuery {
  int64_t id = 0;
  bool renew = false;  // gives it all of its TTL again; else it is only asked about
  int64_t grant = 0;   // if nonzero, any other grant of `id` yields kNoLease (kv::Lease::grant)
};

struct LeaseResult {
  // The numbers travel between nodes.
  enum class Kind : uint8_t {
    kRetry = 0,  // soon: another replica leads, or this one cannot say yet
    kNoLease = 1,
    kSeconds = 2,
  };
  Kind kind = Kind::kRetry;
  int64_t seconds = 0;  // its TTL when it was renewed, else what is left

  friend bool operator==(const LeaseResult&, const LeaseResult&) = default;
};

// Given an answer for each question, in order.
using LeaseResultsDone = std::function<void(std::vector<LeaseResult>)>;

// How a client's question ends.
struct LeaseOutcome {
  Failure failure = Failure::kNone;
  LeaseResult result;  // when failure is kNone; never kAskAgain
};
using LeaseDone = std::function<void(LeaseOutcome)>;

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LEASE_QUERY_H_
