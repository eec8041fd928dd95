// Makes the revisions of all shards one Lamport clock. A balancer passes the revisions that it has
// seen in responses along with each request, and a shard that is behind them raises its revision.
// See "Revisions" in docs/internals/sharding-protocol.md.
//
// Any client can send this metadata, and must not be able to make the revision jump. A node
// therefore signs the revisions that it reports, and accepts a revision only with its tag or after
// another shard has confirmed it.
//
// Source: Lamport, Time, Clocks, and the Ordering of Events in a Distributed System, rule IR2.
// Thread safety: plain value types and stateless functions.
#ifndef SYNOD_COMMON_ETCD_REVISION_CLOCK_H_
#define SYNOD_COMMON_ETCD_REVISION_CLOCK_H_

#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::etcd {

struct SignedRevision {
  int64_t revision = 0;
  uint64_t tag = 0;

  friend bool operator==(const SignedRevision&, const SignedRevision&) = default;
};

struct CallerClock {
  int64_t seen_revision = 0;  // The highest revision that the client's connection has received.
  SignedRevision newest{};    // The highest revision that the balancer has received with a tag.

  friend bool operator==(const CallerClock&, const CallerClock&) = default;
};

// These functions convert to and from "SEEN/NEWEST/TAG", the value of kClockKey (metadata.h).
// ParseCallerClock() returns a clock of zeros if the text is empty or malformed.
std::string FormatCallerClock(const CallerClock& clock);
CallerClock ParseCallerClock(absl::string_view text);

// Returns the tag of `revision`. `key` is ShardState.clock_key.
uint64_t SignRevision(absl::string_view key, int64_t revision);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_REVISION_CLOCK_H_
