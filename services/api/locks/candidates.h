// The key layout of locks and elections, compatible with etcd's client library. Each candidate
// creates the key NAME/LEASE, where LEASE is the lease ID in hexadecimal. The key exists until the
// candidate deletes it or the lease ends. The candidate with the oldest key under NAME is the lock
// holder or the election winner. The other candidates wait in creation order.
//
// Source: etcd, client/v3/concurrency.
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
#define SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/state_machine.h"

namespace synod::api {

struct CandidateRange {
  explicit CandidateRange(absl::string_view name);

  std::string KeyForLease(int64_t lease) const;

  // Returns the permissions required to read the candidates' keys.
  kv::RequiredAccess RequiredAccess() const;

  kv::KeyRange keys() const { return {begin, end}; }

  // The key range of the candidates, [begin, end).
  std::string begin;
  std::string end;
};

using CandidateResult = kv::ReadResult<std::optional<kv::KeyValue>>;

// Returns the key-value pair of the lock holder, or nullopt if the lock is not held. A nonzero
// `revision` selects a past revision.
CandidateResult FindHolder(const kv::ReadView& view, const CandidateRange& candidates,
                           kv::ReadLimits limits, kv::Revision revision = 0);

// A candidate's position in the queue. The candidate holds the lock if its key exists and has no
// predecessor.
struct QueuePosition {
  bool own_key_exists = false;  // False if the key was deleted or its lease expired.
  // The key directly ahead in the queue, without its value. To avoid a thundering herd, each
  // candidate waits only for the deletion of this key.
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

// Returns a transaction that deletes a candidate's key, unless another call with the same lease may
// be using it. `own_key` must contain the key and the revisions that the candidate's write gave it.
kv::TxnRequest TxnToWithdraw(const kv::KeyValue& own_key);

// etcd's client library joins a queue with a transaction that creates the candidate's key, or reads
// the key if it exists. In the second case, the key may be left from a failed Lock or Campaign
// call, whose withdrawal would later delete it while the library believes that it holds the lock.
// Returns whether `txn` is such a transaction.
bool MayAdoptKey(const kv::TxnRequest& txn);

// Appends a put to the failure branch that changes only the key's mod revision and version, so that
// TxnToWithdraw() has no effect. Precondition: MayAdoptKey(txn).
void ProtectAdoptedKey(kv::TxnRequest& txn);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDATES_H_
