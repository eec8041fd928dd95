// Plans and applies undos against the state machine, with injected limits, errors and races.
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "gtest/gtest.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/command/validate.h"
#include "services/store/kv/read/key_history.h"
#include "services/tools/undo/apply.h"
#include "services/tools/undo/planner.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::undo {
namespace {

using enum Outcome;
using Outcomes = std::map<Outcome, int>;
using Contents = std::map<std::string, std::string>;

struct LocalStore final : LiveStore {
  absl::StatusOr<etcdserverpb::TxnResponse> Txn(const etcdserverpb::TxnRequest& request) override {
    absl::MutexLock lock(&mutex);
    ++txn_count;
    kv::TxnRequest txn;
    RETURN_IF_ERROR(api::FromProto(request, max_ops, txn));
    if (!kv::IsReadOnly(txn)) RETURN_IF_ERROR(CheckSize(request));
    std::set<std::string> keys;
    for (const auto& compare : request.compare()) keys.insert(compare.key());
    for (const auto& operation : request.success()) {
      for (const auto& compare : operation.request_txn().compare()) keys.insert(compare.key());
    }
    if (check_keys) RETURN_IF_ERROR(check_keys(keys));
    if (loses_responses) state.Apply(txn);
    const kv::Result result = state.Apply(txn);
    RETURN_IF_ERROR(api::ToStatus(result.error));
    etcdserverpb::TxnResponse response;
    api::ToProto(kv::IsReadOnly(txn) ? state.machine().View()->Txn(txn).value()
                                     : std::get<kv::TxnResponse>(result.response),
                 result.revision, response);
    return response;
  }

  absl::StatusOr<bool> HasLeaseEnded(int64_t lease) override { return ended.contains(lease); }

  absl::StatusOr<LastChange> FindLastChange(const std::string& key, int64_t max_revision) override {
    absl::MutexLock lock(&mutex);
    const auto view = state.machine().View();
    const kv::RevisionBounds bounds{max_revision > 0 ? max_revision : view->revision(),
                                    view->compact_revision()};
    int64_t revision = 0;
    const auto read = [&](const kv::Versions& versions) {
      return kv::WalkKeyHistory(versions, key, bounds, [&](const kv::Version& version) {
        revision = version.mod_revision();
        return false;
      });
    };
    RETURN_IF_ERROR(api::ToStatus(view->ReadVersions({[] { return false; }}, read)));
    return LastChange{revision, view->compact_revision()};
  }

  absl::Status CheckSize(const google::protobuf::Message& request) const {
    if (request.ByteSizeLong() <= max_bytes) return absl::OkStatus();
    return ToStatus(etcd::Error::kRequestTooLarge);
  }

  absl::Mutex mutex;
  kv::Store state;
  std::set<int64_t> ended;
  int max_ops = 128;
  size_t max_bytes = 1 << 20;
  bool loses_responses = false;
  std::function<absl::Status(const std::set<std::string>&)> check_keys;
  int txn_count = 0;
};

class UndoTest : public ::testing::Test {
 protected:
  std::vector<mvccpb::KeyValue> Pairs(int64_t revision = 0) {
    std::vector<mvccpb::KeyValue> pairs;
    for (const kv::KeyValue& pair :
         state_.Range({.key = kv::NulKey(), .range_end = kv::NulKey(), .revision = revision}).kvs)
      api::ToProto(pair, pairs.emplace_back());
    return pairs;
  }

  Contents ContentsAt(int64_t revision = 0) {
    Contents contents;
    for (const mvccpb::KeyValue& pair : Pairs(revision))
      contents[pair.key()] = pair.value() + (pair.lease() != 0 ? " with lease" : "");
    return contents;
  }

  void Plan(int64_t target, Planner::Scope scope = Planner::Scope::kAllKeys) {
    std::string bytes;
    PlanWriter writer([&](absl::string_view piece) {
      absl::StrAppend(&bytes, piece);
      return absl::OkStatus();
    });
    const std::vector<mvccpb::KeyValue> current = Pairs();
    size_t next = 0;
    Planner planner(
        scope, [&] { return next < current.size() ? &current[next++] : nullptr; }, &store_,
        &writer);
    for (const mvccpb::KeyValue& pair : Pairs(target)) ASSERT_TRUE(planner.AddTarget(pair).ok());
    ASSERT_TRUE(planner.Finish().ok() &&
                writer.Finish({"uuid", "", target, state_.revision()}).ok());
    EXPECT_FALSE(planner.Contradicts(target));
    testing::WriteFile(path_, bytes);
  }

  // Adds `count` keys, deletes all keys, and plans to restore them.
  void DeleteAllAndPlan(int count = 0, const std::string& prefix = "k") {
    for (int i = 0; i < count; ++i) state_.Put(absl::StrCat(prefix, 1000 + i), "old");
    state_.Delete(kv::NulKey(), kv::NulKey());
    Plan(state_.revision() - 1);
  }

  Outcomes ApplyPlan(const ApplyOptions& options = {}, const absl::Status& expected = {}) {
    PlanFile plan = PlanFile::Open(path_).value();
    Outcomes outcomes;
    EXPECT_EQ(Apply(plan, options, store_, [&](const Change&, Outcome is) { ++outcomes[is]; }),
              expected);
    return outcomes;
  }

  void PutWithNewLease(const std::string& key, int64_t lease) {
    ASSERT_EQ(state_.Apply(kv::LeaseGrantRequest{lease, 60}).error, kv::Error::kNone);
    state_.Apply(kv::PutRequest{.key = key, .value = "old", .lease = lease});
  }
  void Revoke(int64_t lease) {
    state_.Apply(kv::LeaseRevokeRequest{lease});
    store_.ended.insert(lease);
  }

  LocalStore store_;
  kv::Store& state_ = store_.state;
  const testing::TempDir directory_;
  const std::string path_ = directory_ / "plan";
};

TEST_F(UndoTest, ReachesRandomTargetsWithAnyLimitsAndLostResponses) {
  Random random(1);
  for (int round = 0; round < 40; ++round) {
    SCOPED_TRACE(round);
    for (int i = 0; i < 100; ++i) {
      const std::string key(random.Between(1, 2), static_cast<char>(random.Next()));
      state_.Put(key, std::string(random.Below(3) * 50, 'v'));
      if (random.Chance(0.3)) state_.Delete(key);
    }
    store_.max_ops = 1 << random.Below(8);
    store_.max_bytes = 128 << random.Below(8);  // The largest change just fits.
    store_.loses_responses = random.Chance(0.5);
    const auto target = static_cast<int64_t>(random.Between(1, state_.revision()));
    Plan(target);
    Outcomes outcomes = ApplyPlan({.max_txn_keys = 127});
    ASSERT_EQ(ContentsAt(), ContentsAt(target));
    const int64_t revision = state_.revision();
    EXPECT_EQ(ApplyPlan()[kAlreadyApplied], outcomes[kApplied] + outcomes[kAlreadyApplied]);
    EXPECT_EQ(state_.revision(), revision);
  }
}

TEST_F(UndoTest, ConflictsOfEveryKindDoNotBlockTheirBatch) {
  for (const char* key : {"deleted", "deleted2", "updated"}) state_.Put(key, "old");
  const int64_t target = state_.revision();
  state_.Delete("d", "e");
  for (const char* key : {"created", "updated"}) state_.Put(key, "bad");
  Plan(target);
  for (const char* key : {"created", "deleted", "updated"}) state_.Put(key, "new");
  EXPECT_EQ(ApplyPlan({.max_txn_keys = 127}), (Outcomes{{kApplied, 1}, {kConflict, 3}}));
  EXPECT_EQ(store_.txn_count, 2);
  EXPECT_EQ(
      ContentsAt(),
      (Contents{{"created", "new"}, {"deleted", "new"}, {"deleted2", "old"}, {"updated", "new"}}));
}

TEST_F(UndoTest, CanLeaveExistingKeysAlone) {
  for (const char* key : {"a", "b"}) state_.Put(key, "old");
  const int64_t target = state_.revision();
  state_.Delete("a");
  for (const char* key : {"b", "c"}) state_.Put(key, "new");
  Plan(target, Planner::Scope::kDeletedKeys);
  ApplyPlan();
  EXPECT_EQ(ContentsAt(), (Contents{{"a", "old"}, {"b", "new"}, {"c", "new"}}));
}

TEST_F(UndoTest, SkipsKeysWhoseCurrentOrTargetVersionHasLiveLease) {
  PutWithNewLease("released", 1);
  PutWithNewLease("detached", 2);
  PutWithNewLease("taken over", 3);
  const int64_t target = state_.Put("attached", "old").revision;
  state_.Delete("released");
  state_.Put("detached", "new");
  Revoke(3);
  PutWithNewLease("acquired", 4);
  PutWithNewLease("attached", 5);
  state_.Apply(kv::PutRequest{.key = "taken over", .value = "new", .lease = 5});
  const Contents expected = ContentsAt();
  state_.Put("ordinary", "new");

  Plan(target);
  EXPECT_EQ(ApplyPlan({.drop_ended_leases = true}), (Outcomes{{kApplied, 1}, {kLeased, 5}}));
  EXPECT_EQ(ContentsAt(), expected);
}

TEST_F(UndoTest, DropsEndedLeasesOnlyOnRequest) {
  for (int lease = 1; lease <= 3; ++lease) PutWithNewLease(absl::StrCat(lease), lease);
  const int64_t target = state_.revision();
  state_.Delete("1", "4");
  Revoke(1);
  Plan(target);
  Revoke(2);
  EXPECT_EQ(ApplyPlan({.include_leased = true}), (Outcomes{{kApplied, 1}, {kLeaseEnded, 2}}));
  EXPECT_EQ(ApplyPlan({.include_leased = true, .drop_ended_leases = true}),
            (Outcomes{{kApplied, 2}, {kAlreadyApplied, 1}}));
  EXPECT_EQ(ContentsAt(), (Contents{{"1", "old"}, {"2", "old"}, {"3", "old with lease"}}));
  EXPECT_EQ(ApplyPlan({.include_leased = true}), (Outcomes{{kAlreadyApplied, 3}}));
  Plan(target);
  EXPECT_EQ(ApplyPlan(), Outcomes{});
}

TEST_F(UndoTest, RevertsChangeOfLease) {
  const int64_t target = state_.Put("a", "old").revision;
  PutWithNewLease("a", 1);
  Plan(target);
  ApplyPlan({.include_leased = true});
  EXPECT_EQ(ContentsAt(), (Contents{{"a", "old"}}));
}

TEST_F(UndoTest, SkipsOnlyTheKeysThatTheServerRejects) {
  state_.Put("large", std::string(2000, 'v'));
  PutWithNewLease("shared", 1);
  DeleteAllAndPlan(10);
  store_.max_bytes = 1000;
  store_.check_keys = [](const auto& keys) {
    return keys.contains("shared") ? absl::PermissionDeniedError("") : absl::OkStatus();
  };
  EXPECT_EQ(ApplyPlan({.include_leased = true, .max_txn_keys = 127}),
            (Outcomes{{kApplied, 10}, {kLeaseDenied, 1}, {kTooLarge, 1}}));
}

TEST_F(UndoTest, SkipsKeysThatWereDeletedAgainEvenAfterCompaction) {
  const ApplyOptions options = {.check_history = true};
  for (const char* key : {"a", "b", "c"}) state_.Put(key, "old");
  DeleteAllAndPlan();
  state_.Put("a", "new");
  state_.Delete("a");
  EXPECT_EQ(ApplyPlan(options), (Outcomes{{kApplied, 2}, {kConflict, 1}}));
  state_.Delete("b");
  EXPECT_EQ(ApplyPlan(options), (Outcomes{{kAlreadyApplied, 1}, {kConflict, 2}}));
  EXPECT_EQ(ContentsAt(), (Contents{{"c", "old"}}));
  state_.Compact(state_.revision());
  EXPECT_EQ(ApplyPlan(options), (Outcomes{{kAlreadyApplied, 1}, {kRepeated, 2}}));
  EXPECT_EQ(ContentsAt(), (Contents{{"c", "old"}}));
}

TEST_F(UndoTest, ContinuesAfterRejectionAndCompaction) {
  DeleteAllAndPlan(3);
  const absl::Status full = api::ToStatus(kv::Error::kNoSpace);
  store_.check_keys = [&](const auto&) { return full; };
  ApplyPlan({}, full);
  store_.check_keys = nullptr;
  state_.Compact(state_.Put("other", "v").revision);
  EXPECT_EQ(ApplyPlan({.check_history = true}), (Outcomes{{kCompacted, 3}}));
  EXPECT_EQ(ApplyPlan({.check_history = true, .allow_compacted = true}), (Outcomes{{kApplied, 3}}));
}

TEST_F(UndoTest, RepeatsWriteWithUnknownOutcomeOnlyIfHistoryShowsThatItFailed) {
  const absl::Status lost = absl::UnavailableError("lost");
  for (const bool compacts : {false, true}) {
    DeleteAllAndPlan(1);
    store_.check_keys = [&](const auto&) { return lost; };
    ApplyPlan({}, lost);
    store_.check_keys = nullptr;
    state_.Put("other", "v");
    state_.Delete("other");
    if (compacts) state_.Compact(state_.revision());
    EXPECT_EQ(ApplyPlan({.check_history = true}), (Outcomes{{compacts ? kRepeated : kApplied, 1}}));
  }
}

TEST_F(UndoTest, FailedReadOfPlanIsNotDamage) {
  EXPECT_EQ(PlanFile::Open(directory_.path()).status().code(), absl::StatusCode::kUnknown);
}

TEST_F(UndoTest, SplitsBatchesAtKnownAndUnknownShardBoundaries) {
  store_.check_keys = [](const auto& keys) {
    const bool spans = *keys.begin() < "k1033" && *keys.rbegin() >= "k1033";
    return spans ? absl::FailedPreconditionError("") : absl::OkStatus();
  };
  DeleteAllAndPlan(100);
  EXPECT_EQ(ApplyPlan({.max_txn_keys = 127, .boundaries = {"k1033"}}), (Outcomes{{kApplied, 100}}));
  EXPECT_EQ(store_.txn_count, 2);
  DeleteAllAndPlan();
  EXPECT_EQ(ApplyPlan({.max_txn_keys = 127}), (Outcomes{{kApplied, 100}}));
}

TEST_F(UndoTest, GivesEachKeyItsOwnRevision) {
  DeleteAllAndPlan(10, "/custom/pods/");
  const int64_t revision = state_.revision();
  ApplyPlan();
  EXPECT_EQ(state_.revision(), revision + 10);
}

TEST_F(UndoTest, StopsWhenTheStoreIsFull) {
  DeleteAllAndPlan(500);
  const absl::Status full = api::ToStatus(kv::Error::kNoSpace);
  store_.check_keys = [&](const auto&) { return full; };
  EXPECT_EQ(ApplyPlan({.max_txn_keys = 2}, full), Outcomes{});
  EXPECT_LE(store_.txn_count, kConcurrentCalls);
}

TEST_F(UndoTest, RejectsEveryDamagedOrTruncatedPlan) {
  DeleteAllAndPlan(2);
  EXPECT_EQ(PlanFile::Open(path_).value().info(), (PlanInfo{"uuid", "", 3, 4}));
  const std::string bytes = testing::ReadFile(path_);
  for (size_t i = 0; i < bytes.size(); ++i) {
    std::string flipped = bytes;
    flipped[i] ^= 1;
    for (const std::string& damaged : {flipped, bytes.substr(0, i), bytes + bytes[i]}) {
      testing::WriteFile(path_, damaged);
      EXPECT_FALSE(PlanFile::Open(path_).ok()) << i;
    }
  }
}

}  // namespace
}  // namespace synod::undo
