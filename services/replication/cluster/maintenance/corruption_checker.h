// Compares the data of all members and raises etcd's CORRUPT alarm for any member that diverges.
// Writes are then rejected until an operator disarms the alarm.
//
// The check compares hashes at a fixed revision (kv::HashStore), so members can be queried
// sequentially while the cluster keeps serving. It detects errors that checksums cannot, such as
// values that were corrupted before being stored, or log entries that two members applied
// differently. A member that does not respond or cannot read its own store is skipped, because
// neither failure is evidence of divergence. The check is then logged as incomplete.
// That also applies if values are lost, although all other data is compared.
//
// The leader also compares the digests of the members' logs, which costs almost nothing.
//
// The check runs only on the leader and is canceled if this member loses leadership. If a mismatch
// has already been found, this member still raises the alarm through the new leader.
//
// Thread safety: runs on the group's workers and on the threads that complete hash requests.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_CORRUPTION_CHECKER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_CORRUPTION_CHECKER_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/group/group.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/peer_client.h"

namespace synod::cluster {

struct MemberHash {
  NodeId member;
  kv::HashResponse hash;  // Computed at the same revision on all members.
  bool is_voter = true;
};

// Returns the members whose data cannot be trusted, in ascending order. Hashes are comparable only
// if they have the same compaction revision and shard map, and omit the same values. When
// comparable hashes differ, only the hash reported by a majority of the `voter_count` voters is
// trusted. If no hash has a majority, all of the compared members are returned.
std::vector<NodeId> FindDivergentMembers(absl::Span<const MemberHash> hashes, size_t voter_count);

// Returns true if there is a hash from each member and all of the hashes are comparable.
bool CoversAllMembers(absl::Span<const MemberHash> hashes, size_t member_count);

class CorruptionChecker {
 public:
  // See PeerClient::FetchHash(). The callback must run before the group is destroyed.
  using HashFetcher = std::function<void(HashQuery query, HashCallback done)>;

  // Runs the check every `interval` while this member leads a multi-member cluster, or never if
  // it is zero. The checker must remain alive until the group has stopped.
  CorruptionChecker(absl::Duration interval, group::Group* group, HashFetcher fetch_hash);

  // If this member is the leader, raises the alarm for `member` if that has applied another log.
  // The arguments describe a recent state of `member`. Thread-safe, and does not block.
  void CompareLog(NodeId member, Slot applied, kv::LogDigest digest, bool is_caught_up = false);

 private:
  struct CheckRound;

  void FetchNextHash(const std::shared_ptr<CheckRound>& round);
  void CompareHashes(const CheckRound& round);
  // `ballot` is the ballot (the equivalent of a Raft term) at which the mismatch was found. The
  // number of attempts is limited, because an alarm raised after `member` has been replaced would
  // be wrong.
  void RaiseAlarm(NodeId member, const paxos::Ballot& ballot, int attempts_left);

  group::Group* const group_;
  const group::Group::Deps& deps_;
  const HashFetcher fetch_hash_;
};

// Returns the hash of the store at `revision`. If this member is lagging, it catches up first.
// Lost values are omitted. Thread-safe. Blocks, possibly for minutes. Errors:
//   Unavailable  This member cannot complete a linearizable read.
//   OutOfRange   The revision has been compacted or has not been applied by any member.
//   Cancelled    `is_cancelled` returned true.
//   DataLoss     The store cannot be read.
absl::StatusOr<kv::HashResponse> HashStore(Backend& backend, kv::Revision revision,
                                           kv::IsCancelled is_cancelled);

// The check that a member runs before it serves clients (etcd's InitialCorruptCheck feature gate).
// Thread-safe. Blocks while the members hash their stores.
//
// Compares this member's store with those of the other voters, one voter at a time, until a
// majority agrees with it. As in etcd, a voter that cannot provide a comparable hash is skipped, so
// a member can start without a quorum. Errors:
//   DataLoss   The hashes differ and no majority agrees with this member, or the store is
//              unreadable.
//   Cancelled  `is_cancelled` returned true.
absl::Status RunInitialCheck(Backend& backend, PeerClient& peers, Logger& logger,
                             const std::function<bool()>& is_cancelled);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_CORRUPTION_CHECKER_H_
