// Types for lease queries, which renew a lease or read its remaining TTL. A client may send a query
// to any member, but only the leader can evaluate it.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_LEASE_QUERY_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_LEASE_QUERY_H_

#include <cstdint>
#include <functional>
#include <vector>

#include "services/replication/group/requests/outcome.h"

namespace synod::cluster {

struct LeaseQuery {
  int64_t id = 0;        // The lease ID.
  bool renew = false;    // If true, restores the full TTL. Otherwise, the query is read-only.
  int64_t grant_id = 0;  // If nonzero, must equal kv::Lease::grant_id or the result is kNotFound.
};

struct LeaseResult {
  // The numeric values are part of the peer protocol.
  enum class Kind : uint8_t {
    kRetry = 0,  // This replica is not the leader or is not ready. Retry shortly.
    kNotFound = 1,
    kOk = 2,
  };
  Kind kind = Kind::kRetry;
  int64_t ttl_seconds = 0;  // Granted TTL for a renewal, otherwise the remaining TTL.

  friend bool operator==(const LeaseResult&, const LeaseResult&) = default;
};

// Receives one result per query, in order.
using LeaseResultsCallback = std::function<void(std::vector<LeaseResult>)>;

// Final outcome of a client's lease query.
struct LeaseOutcome {
  group::Failure failure = group::Failure::kNone;
  LeaseResult result;  // Valid if `failure` is kNone. Never kRetry.
};
using LeaseOutcomeCallback = std::function<void(LeaseOutcome)>;

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_LEASE_QUERY_H_
