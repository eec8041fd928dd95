// A fixture with the shards "root", "s1" and "s2". The test acts as their coordinator.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_SHARDED_STORES_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_SHARDED_STORES_H_

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "services/store/kv/change_feed.h"
#include "services/store/kv/shard_reads.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {

// Two replicas that must agree. The first deletes keys in bulk, and the second individually.
struct ReplicatedStore {
  Result Apply(const Request& request, const CommandHeader& header = {}) {
    Result result = replicas[0]->Apply(request, header);
    EXPECT_EQ(Text(replicas[1]->Apply(request, header)), Text(result));
    return result;
  }
  Result Run(const shardpb::Command& command, uint32_t allowance = 0) {
    return Apply(ShardRequest{command.SerializeAsString()},
                 {.member = NodeId(1), .allowance = allowance});
  }
  bool Accepts(const shardpb::Command& command) {
    return std::get<ShardResponse>(Run(command).response).is_accepted;
  }

  // Alternates between the replicas.
  std::shared_ptr<const ReadView> View() { return replicas[++view_count % 2]->machine().View(); }
  Revision revision() { return replicas[0]->revision(); }
  shardpb::ShardState state() { return *replicas[0]->machine().View()->shard_state(); }

  // Includes the keys that the shard does not own.
  int64_t Count(const std::string& prefix) {
    const RangeRequest range{.key = prefix, .range_end = etcd::PrefixEnd(prefix)};
    EXPECT_EQ(Text(replicas[0]->Range(range)), Text(replicas[1]->Range(range)));
    return replicas[0]->Range(range).count;
  }

  void Restart() {
    for (const auto& replica : replicas) {
      ASSERT_TRUE(replica->engine().Flush().ok());
      replica->Reopen();
    }
  }

  std::array<std::unique_ptr<Store>, 2> replicas{
      std::make_unique<Store>(StateMachine::Options{.cache_bytes = 4096,
                                                    .max_bucket_keys = 6,
                                                    .small_delete_bytes = 0,
                                                    .small_value_threshold = 0,
                                                    .value_file_bytes = 4096}),
      std::make_unique<Store>(StateMachine::Options{.cache_bytes = 4096})};
  size_t view_count = 0;
};

class ShardedStoresTest : public ::testing::Test {
 protected:
  ShardedStoresTest() {
    map_.add_shards()->set_name("root");
    Commit();
    for (const char* name : {"s1", "s2"}) {
      EXPECT_TRUE(shards_[name].Accepts(JoinCommand(name)));
      map_.add_shards()->set_name(name);
    }
    Publish();
  }

  shardpb::Command JoinCommand(const std::string& name) const {
    shardpb::Command command;
    command.mutable_join()->set_name(name);
    command.mutable_join()->set_secret("secret");
    *command.mutable_join()->mutable_map() = map_;
    return command;
  }

  static shardpb::Command EndLeaseCommand(LeaseGrantId grant) {
    shardpb::Command command;
    command.mutable_end_lease()->mutable_grant()->set_lease(grant.lease);
    command.mutable_end_lease()->mutable_grant()->set_grant_id(grant.grant_id);
    return command;
  }

  // Stores `map_` in the root as the next version.
  void Commit() {
    map_.set_version(map_.version() + 1);
    shardpb::Command command;
    *command.mutable_change_map()->mutable_map() = map_;
    command.mutable_change_map()->set_secret("secret");
    EXPECT_TRUE(root_.Accepts(command));
    EXPECT_FALSE(root_.Accepts(command));
  }

  shardpb::Command SyncCommand() {
    shardpb::Command command;
    shardpb::Sync& sync = *command.mutable_sync();
    *sync.mutable_map() = map_;
    for (auto& [name, shard] : shards_)
      sync.set_revision(std::max(sync.revision(), shard.revision()));
    sync.set_compact_revision(root_.View()->compact_revision());
    sync.set_auth_version(root_.state().auth_version());
    sync.set_auth_store(root_.View()->auth().Encode());
    return command;
  }

  void SyncAll() {
    const shardpb::Command command = SyncCommand();
    for (auto& [name, shard] : shards_) EXPECT_TRUE(shard.Accepts(command));
  }

  void Publish() {
    Commit();
    SyncAll();
  }

  void SetPhase(shardpb::Range& range, shardpb::Range::Phase phase) {
    range.set_phase(phase);
    range.set_phase_version(map_.version() + 1);
    Publish();
  }

  // Adds the range to `map_` if necessary.
  shardpb::Range& RangeOf(const std::string& prefix) {
    auto& ranges = *map_.mutable_ranges();
    for (shardpb::Range& range : ranges) {
      if (range.prefix() == prefix) return range;
    }
    shardpb::Range& range = *ranges.Add();
    range.set_prefix(prefix);
    range.set_owner("root");
    for (int i = ranges.size() - 1; i > 0 && ranges[i - 1].prefix() > prefix; --i)
      ranges.SwapElements(i - 1, i);
    return range;
  }

  shardpb::Range& StartCopy(const std::string& prefix, const std::string& destination) {
    shardpb::Range& range = RangeOf(prefix);
    range.set_other(destination);
    range.set_copy_id(map_.version() + 1);
    SetPhase(range, shardpb::Range::COPYING);
    return range;
  }

  shardpb::ExportResponse Export(const shardpb::Range& range, size_t max_bytes) {
    shardpb::ExportRequest request;
    request.set_copy_id(range.copy_id());
    *request.mutable_from() = shards_[range.other()].state().copy().cursor();
    const auto result = ExportPage(*shards_[range.owner()].View(), request, max_bytes);
    SYNOD_CHECK(result.error_or(Error::kNone) == Error::kNone)
        << static_cast<int>(result.error_or(Error::kNone));
    return result.value();
  }

  static shardpb::Command ImportCommand(const shardpb::ExportResponse& response) {
    shardpb::Command command;
    *command.mutable_import_page() = response.page();
    return command;
  }

  shardpb::ExportResponse CopyPage(const shardpb::Range& range, size_t max_bytes = 1000) {
    shardpb::ExportResponse response = Export(range, max_bytes);
    SYNOD_CHECK(shards_[range.other()].Accepts(ImportCommand(response)));
    return response;
  }

  // Returns the number of pages.
  int CatchUp(const shardpb::Range& range) {
    int pages = 1;
    while (!CopyPage(range).is_caught_up()) ++pages;
    return pages;
  }

  // Precondition: the range is frozen, and the copy has caught up.
  void HandOver(shardpb::Range& range) {
    range.set_final_revision(shards_[range.owner()].state().frozen_revision());
    range.mutable_owner()->swap(*range.mutable_other());
    SetPhase(range, shardpb::Range::MOVED);
  }

  shardpb::Range& FinishMove(shardpb::Range& range) {
    SetPhase(range, shardpb::Range::FROZEN);
    CatchUp(range);
    HandOver(range);
    return range;
  }

  // Returns the applied command, which is empty if the purge was already complete.
  static shardpb::Command PurgeStep(ReplicatedStore& shard, const shardpb::Range& range) {
    shardpb::PurgeRequest request;
    request.set_prefix(range.prefix());
    request.set_phase_version(range.phase_version());
    const auto purge = PlanPurge(*shard.View(), request, /*max_keys=*/2).value();
    shardpb::Command command;
    if (!purge) return command;
    *command.mutable_purge() = *purge;
    SYNOD_CHECK(shard.Accepts(command));
    return command;
  }

  // Makes a purged range stable, or removes it if the root owns it.
  void Settle(shardpb::Range& range) {
    range.clear_other();
    if (range.owner() != "root") return SetPhase(range, shardpb::Range::STABLE);
    map_.set_final_revision(std::max(map_.final_revision(), range.final_revision()));
    auto& ranges = *map_.mutable_ranges();
    ranges.erase(std::find_if(ranges.begin(), ranges.end(),
                              [&](const auto& other) { return &other == &range; }));
    Publish();
  }

  // Ends a move after its hand-over, or aborts it.
  void PurgeAndSettle(shardpb::Range& range) {
    if (range.phase() == shardpb::Range::MOVED) root_.Apply(CompactRequest{root_.revision()});
    SetPhase(range, shardpb::Range::PURGING);
    while (PurgeStep(shards_[range.other()], range).has_purge()) continue;
    Settle(range);
  }

  // Makes all replicas keep their views for a second of `clock_` after a compaction.
  void EnableCompactionGrace() {
    for (auto& [name, shard] : shards_) {
      for (const auto& replica : shard.replicas) {
        replica->options().clock = &clock_;
        replica->options().compaction_grace = absl::Seconds(1);
      }
      shard.Restart();
    }
  }

  // Acts like Store.Changes. Appends the next page to `changes` and advances `cursor`.
  // Precondition: the shards are aligned.
  Error ReadChanges(store::v1::ChangeCursor& cursor, size_t max_bytes,
                    std::vector<std::string>& changes) {
    if (MayLackShardHistory(*root_.View(), cursor.revision())) return Error::kCompacted;
    shardpb::ChangePageRequest request;
    *request.mutable_from() = cursor;
    request.set_last_revision(root_.revision());
    request.set_max_bytes(max_bytes);
    std::vector<shardpb::ChangePage> pages;
    for (const shardpb::Shard& shard : map_.shards()) {
      const auto page =
          ReadChangePage(*shards_[shard.name()].View(), request, {[] { return false; }});
      if (!page) return page.error();
      pages.push_back(*page);
    }
    store::v1::ChangesResponse response;
    MergeChangePages(pages, max_bytes, response);
    for (const mvccpb::KeyValue& kv : response.changes()) {
      changes.push_back(Text(KeyValue{kv.key(), kv.value(), kv.create_revision(), kv.mod_revision(),
                                      kv.version(), kv.lease()}));
    }
    cursor = response.to();
    return Error::kNone;
  }

  testing::ManualClock clock_;
  std::map<std::string, ReplicatedStore> shards_;
  ReplicatedStore& root_ = shards_["root"];
  ReplicatedStore& s1_ = shards_["s1"];
  shardpb::ShardMap map_;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_SHARDED_STORES_H_
