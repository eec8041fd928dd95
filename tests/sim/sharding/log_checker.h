// Checks the invariants of docs/internals/sharding-protocol.md (H1 to H11) after every command of
// every shard.
//
// The checker keeps one additional replica of each shard, which applies each command by itself as
// soon as it is chosen. These replicas form a consistent global state that is ahead of all nodes.
// Their keys, events and results are compared with the reference model in KeyHistory.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_SHARDING_LOG_CHECKER_H_
#define SYNOD_TESTS_SIM_SHARDING_LOG_CHECKER_H_

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "services/paxos/value.h"
#include "services/store/kv/shard/placement.h"
#include "services/store/kv/state_machine.h"
#include "tests/sim/sharding/key_history.h"
#include "tests/sim/world/shard_coverage.h"

namespace synod::sim {

class LogChecker {
 public:
  // All references must outlive the checker.
  LogChecker(World& world, KeyHistory& history, ShardCoverage& coverage)
      : world_(world), history_(history), coverage_(coverage) {}

  void AddShard(const std::string& shard);
  // Runs `hook` whenever map() has changed. The hook must not call into a node.
  void AddMapHook(std::function<void()> hook) { map_hooks_.push_back(std::move(hook)); }

  void OnProposed(const std::string& shard, paxos::CommandId id,
                  std::shared_ptr<KeyOperation> operation);
  void OnChosen(const std::string& shard, const paxos::Value& value);
  void OnShardLost(const std::string& shard);  // All of its nodes have stopped permanently.
  // Called when a node reports `keys` as of `revision`.
  void OnReported(const std::string& shard, KeyMask keys, kv::Revision revision);
  // Called when the result of a grant or a revocation reaches a client.
  void OnLeaseResponse(const kv::Result& result);
  // Called when Sharding::EndLease() has succeeded.
  void OnRevocationCompleted(int64_t grant_id);

  const shardpb::ShardMap& map() const { return maps_.back(); }  // The root's newest map.
  const kv::ReadView& ViewOf(const std::string& shard) const { return *replicas_.at(shard).view; }
  // Returns a key whose lease has ended, or nullopt if there is none.
  std::optional<std::string> FindKeyOfEndedLease() const;
  // Returns a start revision from which a watcher would miss a later write without being canceled.
  std::optional<kv::Revision> FindUnsafeWatchRevision() const;

 private:
  using Pairs = std::array<kv::KeyValue, kNumKeys>;  // A missing key has the default value.

  struct Replica {
    std::string name;
    std::unique_ptr<storage::Engine> engine;
    std::unique_ptr<kv::StateMachine> machine;
    std::shared_ptr<const kv::ReadView> view;
    std::map<paxos::CommandId, std::shared_ptr<KeyOperation>> operations;
    // By secret. The IDs differ from those of the nodes, because they depend on the slots.
    std::map<int64_t, int64_t> session_ids;
    // For each slot of the nodes, the last slot of this replica that it covers.
    std::vector<Slot> last_slots = {Slot()};
    bool is_lost = false;
    KeyMask served_keys;
    // For the other keys, the revision at which the shard stopped serving them.
    std::array<kv::Revision, kNumKeys> final_revisions{};
    Pairs pairs;  // As of the last CheckPairs().
  };
  struct Grant {
    int64_t lease = 0;
    bool has_ended = false;
    bool is_revoked_everywhere = false;  // See OnRevocationCompleted().
    // When the responses to the grant and the revocation reached a client.
    MonotonicTime start_time = MonotonicTime::InfiniteFuture();
    MonotonicTime end_time = MonotonicTime::InfiniteFuture();
  };
  struct Attachment {
    int64_t grant_id = 0;  // 0 if the key has no lease.
  };

  static Pairs ToPairs(kv::RangeResponse response);
  void Fail(const Replica& replica, absl::string_view rule, absl::string_view text);
  void Apply(Replica& replica, paxos::CommandId id, kv::Command command);
  bool WasRemoved(const std::string& shard, int64_t after_version) const;
  void CheckWrite(Replica& replica, const std::shared_ptr<KeyOperation>& write,
                  const kv::CommandHeader& header, const kv::Result& result,
                  kv::Revision old_revision);
  // Returns the grant that a put attaches its key to, or 0 if it must fail.
  int64_t ResolveLease(const Replica& replica, const KeyOperation& operation, int64_t lease,
                       const kv::CommandHeader& header);
  void TrackGrants(const kv::Result& result);
  bool HasEndedLease(size_t key) const;
  void CheckEvents(Replica& replica, kv::Revision old_revision, bool ends_lease);
  void OnNewMap(const shardpb::ShardMap& next);
  void DiscardKeys(const shardpb::Range& range);
  void CheckServesOnlyOwnKeys(const Replica& replica);
  void CheckOwnership(Replica& replica, const kv::ReadView& old_view);
  void CheckPairs(Replica& replica, const shardpb::Command& step, KeyMask old_served_keys);
  void CheckCopy(const Replica& replica);
  void CheckReadable(const std::string& prefix, kv::Revision revision);

  World& world_;
  KeyHistory& history_;
  ShardCoverage& coverage_;
  Random random_{1};
  std::map<std::string, Replica> replicas_;
  // The revisions of acknowledged writes that a later write did not exceed.
  std::set<kv::Revision> undercut_revisions_;
  std::vector<shardpb::ShardMap> maps_ = {shardpb::ShardMap()};  // Indexed by version.
  std::vector<std::function<void()>> map_hooks_;
  std::map<int64_t, Grant> grants_;  // By grant ID.
  std::array<Attachment, kNumKeys> attachments_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_SHARDING_LOG_CHECKER_H_
