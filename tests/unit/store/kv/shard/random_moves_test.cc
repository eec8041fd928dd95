// Runs random requests against three shards while ranges move, and compares them with one unsharded
// reference model. The revisions are aligned before each request, so that they match the model's.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/repair_reads.h"
#include "tests/support/model/reference_model.h"
#include "tests/unit/store/kv/support/change_list.h"
#include "tests/unit/store/kv/support/deferred_reader.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/sharded_stores.h"

namespace synod::kv {
namespace {

class RandomMovesTest : public ShardedStoresTest, public ::testing::WithParamInterface<uint64_t> {
 protected:
  std::string RandomShard() { return map_.shards(static_cast<int>(random_.Below(3))).name(); }
  std::string RandomPrefix() { return {"bce"[random_.Below(3)]}; }
  Revision RandomRevision() {
    const Revision first = std::max<Revision>(1, model_.compact_revision());
    return first + static_cast<Revision>(
                       random_.Below(static_cast<uint64_t>(model_.revision() - first + 1)));
  }

  void Align() {
    SyncAll();
    model_.set_revision(root_.revision());
  }

  // Offers a request to every shard. At most one may execute it.
  void Write() {
    Request request = requests_.Command(model_.revision());
    if (random_.Chance(0.02)) {
      const std::string prefix = RandomPrefix();
      request = DeleteRangeRequest{prefix, etcd::PrefixEnd(prefix)};
    }
    if (std::holds_alternative<AlarmRequest>(request)) return;
    const auto* compaction = std::get_if<CompactRequest>(&request);
    if (compaction != nullptr && compaction->revision == 0) return;  // Sync ignores it.
    if (const auto* revocation = std::get_if<LeaseRevokeRequest>(&request))
      return Revoke(*revocation);
    CommandHeader header;
    for (const Lease& lease : model_.Leases())
      header.lease_grants.push_back({lease.id, lease.grant_id});
    for (auto& [name, shard] : shards_) {
      Result result = shard.Apply(request, header);
      if (!Locate(shard.state(), request).is_local()) {
        ASSERT_NE(result.error, Error::kNone);
        continue;
      }
      if (auto* txn = std::get_if<TxnResponse>(&result.response))
        DeferredReader{*shard.View()}(*txn);
      ASSERT_EQ(Text(result), Text(model_.Apply(request)));
    }
  }

  void Revoke(const LeaseRevokeRequest& request) {
    const shardpb::Range* moving = etcd::FindMovingRange(map_);
    const std::optional<Lease> lease = FindLease(*root_.View(), request.id).value();
    // The model cannot postpone the deletion of frozen keys.
    if (!lease || (moving != nullptr && moving->phase() == shardpb::Range::FROZEN)) return;
    model_.Apply(request);
    root_.Apply(request);
    sent_.push_back(EndLeaseCommand({lease->id, lease->grant_id}));
    for (auto& [name, shard] : shards_) shard.Run(sent_.back());
  }

  void AdvanceMove(const std::string& prefix) {
    const shardpb::Range* existing = etcd::FindRange(map_, prefix);
    if (existing == nullptr || existing->phase() == shardpb::Range::STABLE) {
      const std::string destination = RandomShard();
      if (etcd::FindMovingRange(map_) == nullptr && destination != etcd::ShardFor(existing))
        StartCopy(prefix, destination);
      return;
    }
    shardpb::Range& range = RangeOf(prefix);
    if (range.phase() == shardpb::Range::MOVED) {
      if (model_.compact_revision() > range.final_revision())
        SetPhase(range, shardpb::Range::PURGING);
    } else if (range.phase() == shardpb::Range::PURGING) {
      if (sent_.emplace_back(PurgeStep(shards_[range.other()], range)).has_purge()) return;
      ASSERT_EQ(shards_[range.other()].Count(prefix), 0);
      Settle(range);
    } else {
      AdvanceCopy(range);
    }
  }

  void AdvanceCopy(shardpb::Range& range) {
    const shardpb::ExportResponse response = Export(range, random_.Below(120));
    if (response.is_compacted() || random_.Chance(0.02))
      return SetPhase(range, shardpb::Range::PURGING);
    ReplicatedStore& destination = shards_[range.other()];
    ASSERT_TRUE(destination.Accepts(sent_.emplace_back(ImportCommand(response))));
    const shardpb::Cursor& cursor = response.page().to();
    if (cursor.sub_revision() == 0 && cursor.change_key().empty()) {
      const RangeRequest all{range.prefix(), etcd::PrefixEnd(range.prefix())};
      const RangeRequest copied{all.key, cursor.has_all_keys() ? all.range_end : cursor.next_key()};
      ASSERT_EQ(Text(destination.View()->Range(all)),
                Text(model_.RangeAt(copied, cursor.revision())));
    }
    const bool is_frozen = range.phase() == shardpb::Range::FROZEN;
    if (random_.Chance(0.2)) {
      SetPhase(range, is_frozen ? shardpb::Range::COPYING : shardpb::Range::FROZEN);
      sent_.push_back(SyncCommand());
    } else if (is_frozen && response.is_caught_up()) {
      HandOver(range);
      ++move_count_;
    }
  }

  void Maintain(const std::string& name) {
    std::unique_ptr<Store>& replica = shards_[name].replicas[random_.Below(2)];
    if (random_.Chance(0.05)) replica->machine().SetDefragmenting(true);
    for (uint64_t i = random_.Below(20); i > 0; --i) ASSERT_TRUE(replica->machine().Sweep().ok());
    ASSERT_TRUE(replica->machine().DurableAppliedSlot().ok());
    for (ScrubCursor cursor; !cursor.is_done;)
      ASSERT_TRUE(ScrubValues(*replica->machine().View(), cursor).ok());
    if (random_.Chance(0.1)) shards_[name].Restart();
  }

  // Every uncompacted revision of a range has one shard, which also has its events.
  void CheckHistory(const std::string& prefix, Revision revision) {
    const RangeRequest range{
        .key = prefix, .range_end = etcd::PrefixEnd(prefix), .revision = revision};
    const auto view =
        shards_[std::string(etcd::ShardFor(etcd::FindRange(map_, prefix), revision))].View();
    const Placement placement =
        Locate(*view->shard_state(), {range.key, range.range_end}, revision);
    if (placement.kind == Placement::Kind::kFrozen) return;
    ASSERT_TRUE(placement.is_local());
    ASSERT_EQ(Text(view->Range(range)), Text(model_.Range(range)));
    std::vector<std::string> expected;
    for (Revision next = revision + 1; next <= std::min(placement.max_revision, model_.revision());
         ++next) {
      for (const Change& change : model_.ChangesAt(next)) {
        if (absl::StartsWith(change.kv.key, prefix)) expected.push_back(Text(change));
      }
    }
    ChangeList list;
    list.prefix = prefix;
    ASSERT_EQ(view->Changes({{revision + 1, 0}}, list).error_or(Error::kNone), Error::kNone);
    ASSERT_EQ(list.changes, expected);
  }

  // The shards delete the keys of a lease separately, so the order can differ from the model's.
  void CheckChangeFeed(Revision after) {
    std::vector<std::string> expected;
    for (Revision next = after + 1; next <= model_.revision(); ++next) {
      for (const Change& change : model_.ChangesAt(next))
        expected.push_back(Text(ToKeyValue(change.kv)));
    }
    std::vector<std::string> changes;
    store::v1::ChangeCursor cursor;
    for (cursor.set_revision(after); cursor.revision() < model_.revision();)
      ASSERT_EQ(ReadChanges(cursor, random_.Below(2000), changes), Error::kNone);
    std::ranges::sort(expected);
    std::ranges::sort(changes);
    ASSERT_EQ(changes, expected);
  }

  void CheckReadsAndLeases() {
    const RangeRequest range = requests_.Range(model_.revision());
    for (auto& [name, shard] : shards_) {
      if (!Locate(shard.state(), {range.key, range.range_end}, range.revision).is_local()) continue;
      ASSERT_EQ(Text(shard.View()->Range(range)), Text(model_.Range(range)));
    }
    for (const Lease& lease : model_.Leases()) {
      std::vector<std::string> keys;
      const auto add = [&](absl::string_view key) {
        keys.emplace_back(key);
        return true;
      };
      for (auto& [name, shard] : shards_) {
        WalkGrantKeys(
            *shard.View(), {lease.id, lease.grant_id}, {}, FrozenKeys::kInclude,
            [] { return false; }, add);
      }
      std::ranges::sort(keys);
      ASSERT_EQ(keys, model_.KeysOfLease(lease.id));
    }
  }

  void CheckHashes(const ReadView& older, const ReadView& newer) {
    const Revision revision = std::min(RandomRevision(), older.revision());
    if (older.compact_revision() != newer.compact_revision()) return;
    const auto a = HashStore(older, revision, {[] { return false; }});
    const auto b = HashStore(newer, revision, {[] { return false; }});
    ASSERT_EQ(a.error_or(Error::kNone), Error::kNone);
    ASSERT_EQ(b.error_or(Error::kNone), Error::kNone);
    ASSERT_TRUE(a.value().map_version != b.value().map_version || a.value().hash == b.value().hash);
  }

  Random random_{GetParam()};
  RandomRequests requests_{random_.Fork()};
  ReferenceModel model_;
  std::vector<shardpb::Command> sent_{SyncCommand()};  // Any of them may be delivered again.
  int move_count_ = 0;
};

// Tier: full
TEST_P(RandomMovesTest, ShardsMatchModel) {
  for (int step = 0; (step < 300 || move_count_ < 6) && !HasFailure(); ++step) {
    SCOPED_TRACE(step);
    ReplicatedStore& shard = shards_[RandomShard()];
    std::shared_ptr<const ReadView> older = shard.replicas[0]->machine().View();
    for (uint64_t i = random_.Below(4); i > 0; --i) {
      Write();
      Align();
    }
    AdvanceMove(RandomPrefix());
    shard.Run(sent_[sent_.size() - 1 - random_.Below(std::min<size_t>(sent_.size(), 30))]);
    Align();
    CheckHashes(*older, *shard.replicas[1]->machine().View());
    older.reset();
    if (random_.Chance(0.3)) Maintain(RandomShard());
    CheckHistory(RandomPrefix(), RandomRevision());
    CheckChangeFeed(RandomRevision());
    CheckReadsAndLeases();
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, RandomMovesTest, ::testing::Range<uint64_t>(1, 13));

}  // namespace
}  // namespace synod::kv
