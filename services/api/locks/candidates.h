// The keys of etcd's locks and elections, as its client library lays them out and follows them by
// itself: NAME/LEASE, the lease in hexadecimal, created once and deleted with the lease or by its
// holder. The oldest key of a name holds the lock, or the election; the others wait in the order in
// which they were created.
//
// Source: etcd, client/v3/concurrency.
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
#define SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/auth/access.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"

namespace synod::api {

struct Candidates {
  explicit Candidates(absl::string_view name);

  std::string KeyOf(int64_t lease) const;

  // What a client needs to follow them.
  kv::RequiredAccess RequiredAccess() const;

  // All their keys: [begin, end).
  std::string begin;
  std::string end;
};

using Candidate = kv::ReadResult<std::optional<kv::KeyValue>>;

// The one that holds the lock; empty when there is none.
Candidate FindHolder(const kv::ReadView& view, const Candidates& candidates, kv::ReadLimits limits);

// Where a candidate stands. It holds the lock when it is there and nobody is before it.
struct QueuePosition {
  bool exists = false;  // its key; the end of its lease deletes it
  // The last one that was created before it, without its value: the one whose end it waits for. So
  // one that leaves wakes one other, not all.
  std::optional<kv::KeyValue> predecessor{};
};
// `own`: its key and the revision that created it.
kv::ReadResult<QueuePosition> FindQueuePosition(const kv::ReadView& view,
                                                const Candidates& candidates,
                                                const kv::KeyValue& own, kv::ReadLimits limits);

// Does the operation if the key is still the one that was created then.
kv::TxnRequest IfCreatedAt(kv::Revision created, const std::string& key, kv::Operation operation);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
