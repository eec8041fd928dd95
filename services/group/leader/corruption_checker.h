// Compares what the members hold and raises etcd's CORRUPT alarm for a member that deviates.
// From then on nothing is written until an operator has disarmed the alarm.
//
// It compares hashes of one revision (kv::ReadView::Hash), so members are asked one after the
// other, while the cluster goes on. It sees what no checksum can: values that were wrong before
// they were stored, or that a replica made of the same log otherwise. A member that does not
// answer, or cannot read its own blocks, is left out: that is no sign of other data.
//
// A duty of the leader. A comparison ends with its ballot. What it has found by then is a fact
// about one revision and holds under any leader, so its alarms are raised through the next one,
// too.
//
// Thread-safety: it runs on the group's workers and on those that answer its questions.
#ifndef SYNOD_SERVICES_GROUP_LEADER_CORRUPTION_CHECKER_H_
#define SYNOD_SERVICES_GROUP_LEADER_CORRUPTION_CHECKER_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/group/group.h"

namespace synod::group {

struct MemberHash {
  NodeId member;
  kv::HashResponse hash;  // of the same revision for all
  bool is_voter = true;
};

// Whose data cannot be trusted, ascending. Where hashes differ that can be compared, as their
// compaction floors are the same: everybody but those whose hash more than half of all `voters`
// have. Without such a majority that is everybody who was compared.
std::vector<NodeId> FindDivergentMembers(absl::Span<const MemberHash> hashes, size_t voters);

class CorruptionChecker {
 public:
  // What a member, this one too, holds as of a revision that this one has applied.
  struct HashQuery {
    NodeId member;
    kv::Revision revision = 0;
    std::function<bool()> is_cancelled;  // nobody waits for the answer any more
  };
  // Must not block. `done` runs once, from any thread, before the group is gone.
  using HashFetcher =
      std::function<void(HashQuery query, std::function<void(absl::StatusOr<kv::HashResponse>)>)>;

  // Compares all members each `interval` while this one leads others. Outlives all that the group
  // does.
  CorruptionChecker(absl::Duration interval, Group* group, HashFetcher fetch_hash);

 private:
  struct Round;

  void FetchNextHash(const std::shared_ptr<Round>& round);
  void CompareHashes(const Round& round);
  // `decided` is the ballot at which the difference was found. Tries so often and no more: an alarm
  // that comes much later could name a member that has been replaced since.
  void RaiseAlarm(NodeId member, const paxos::Ballot& ballot, int attempts);

  Group* const group_;
  const Group::Deps& deps_;
  const HashFetcher fetch_hash_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_CORRUPTION_CHECKER_H_
