// Verifies the voters' copies of the store before the leader removes another copy.
//
// A round hashes the store on each connected voter at one revision, which reads every value. A
// voter is verified if all readable copies have the same hash, or if a majority of the voters has
// the same hash as that voter. A round can outlast a request, so it runs in the background and
// callers poll it. It is canceled when the polls stop or when this member loses leadership.
//
// Hashes omit lost values, and only the voters that omit the fewest count as readable. If they omit
// any, the round also hashes the other connected members to learn whether those have a copy.
//
// Thread safety: thread-safe and non-blocking.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_VOTER_VERIFIER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_VOTER_VERIFIER_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/cluster/status/status_cache.h"
#include "services/replication/interface/peer_client.h"

namespace synod::cluster {

class VoterVerifier {
 public:
  // The pointers must outlive this object.
  struct Deps {
    const StatusCache* status_cache;
    Logger* logger;
    const Clock* clock;
    std::function<kv::Revision()> applied_revision;
    // See PeerClient::FetchHash(). Must run `done` before this object is destroyed.
    std::function<void(HashQuery query, HashCallback done)> fetch_hash;
  };

  struct Query {
    std::vector<NodeId> voters;  // The voters to verify.
    size_t voter_count;          // Includes the voters that are not connected.
    std::set<NodeId> connected;  // All connected members.
    NodeId removed;              // The member whose copy is at stake, if any.
  };

  explicit VoterVerifier(Deps deps) : deps_(std::move(deps)) {}

  // Returns kNone if a recent round has verified a set of voters that `is_sufficient` accepts, and
  // kNotVerified while backing off after any other round. Otherwise returns kVerifying, and starts
  // a round unless one is running. Returns kNotVerified and sets `detail` if the removed member may
  // have the last copy of a value.
  MemberRejection Poll(Query query, absl::FunctionRef<bool(const std::set<NodeId>&)> is_sufficient,
                       std::string& detail);

 private:
  struct Round;

  void FetchNextHash(const std::shared_ptr<Round>& round);
  void FetchNextOmissions(const std::shared_ptr<Round>& round, const std::set<NodeId>& verified);
  std::set<NodeId> CompareHashes(const Round& round) const;
  void Finish(const Round& round, std::set<NodeId> verified);
  bool IsAbandoned() const;

  const Deps deps_;
  mutable absl::Mutex mutex_;
  bool is_running_ ABSL_GUARDED_BY(mutex_) = false;
  std::set<NodeId> verified_ ABSL_GUARDED_BY(mutex_);
  kv::OmittedValues lost_ ABSL_GUARDED_BY(mutex_);  // What the verified voters lack.
  std::set<NodeId> members_without_copy_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime polled_at_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime valid_until_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  MonotonicTime retry_at_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_VOTER_VERIFIER_H_
