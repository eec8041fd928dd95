// The key layout of locks and elections, compatible with etcd's client library. Each candidate
// creates the key NAME/LEASE, where LEASE is the lease ID in hexadecimal. The key is deleted by its
// owner or along with its lease. The oldest key under a name holds the lock or leadership. The
// other candidates wait in creation order.
//
// Source: etcd, client/v3/concurrency.
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
#define SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/auth/access.h"
#include "services/kv/model/types.h"
#include "services/kv/state_machine.h"

namespace synod::api {

struct CandidateRange {
  explicit CandidateRange(absl::string_view name);

  std::string KeyOf(int64_t lease) const;

  // Returns the permissions required to read the candidates' keys.
  kv::RequiredAccess RequiredAccess() const;

  // The key range of the candidates, [begin, end).
  std::string begin;
  std::string end;
};

using CandidateResult = kv::ReadResult<std::optional<kv::KeyValue>>;

// Returns the key-value pair of the lock holder, or nullopt if the lock is not held.
CandidateResult FindHolder(const kv::ReadView& view, const CandidateRange& candidates,
                           kv::ReadLimits limits);

// A candidate's position in the queue. The candidate holds the lock if its key exists and has no
// predecessor.
struct QueuePosition {
  bool exists = false;  // False if the key was deleted, for example by lease expiry.
  // The most recently created older key, without its value. Each candidate waits only for its
  // predecessor, which avoids a thundering herd.
  std::optional<kv::KeyValue> predecessor{};
};
// `own_key` must contain the candidate's key and creation revision.
kv::ReadResult<QueuePosition> FindQueuePosition(const kv::ReadView& view,
                                                const CandidateRange& candidates,
                                                const kv::KeyValue& own_key, kv::ReadLimits limits);

// Returns a transaction that runs `operation` if the creation revision of `key` equals
// `expected_revision`.
kv::TxnRequest TxnIfCreatedAt(kv::Revision expected_revision, const std::string& key,
                              kv::Operation operation);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
