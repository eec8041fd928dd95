// Tests what an archive can restore after the agent has run in virtual time.
#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "services/tools/archive/object_io.h"
#include "tests/unit/tools/archive/continuous_backup_fixture.h"

namespace synod::archive {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::FieldsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

TEST_F(ContinuousBackupTest, ArchivesLeasesAndRolesWithoutNewRevision) {
  cluster_.leases = {{1, 100}, {2, 200}};
  Run(1000);
  const absl::Time before = clock_.Wall();
  cluster_.leases = {{2, 200}, {-1, 300}};
  AddRole();
  Run(6);
  ExpectCurrentState();
  const Restored earlier = Restore({.time = before}).value();
  EXPECT_THAT(earlier.leases, ElementsAre(FieldsAre(1, 100), FieldsAre(2, 200)));
  EXPECT_EQ(earlier.roles, 0u);
}

TEST_F(ContinuousBackupTest, KeepsTtlOfLeaseThatEndedWhileAgentWasDown) {
  Run(2);
  cluster_.leases[7] = 700;
  WriteRevisions(1);
  Restart();
  cluster_.Write({"a"}, "1", 7);
  cluster_.Revoke(7);
  Run(6);
  EXPECT_THAT(Restore({.revision = 3}).value().leases, ElementsAre(FieldsAre(7, 700)));
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, ReadsManyLeasesAtBoundedRate) {
  options_.object_bytes = 1 << 20;
  for (int id = 1; id <= 25'000; ++id) cluster_.leases[id] = 60;
  Run(2);
  std::erase_if(cluster_.leases, [](const auto& lease) { return lease.first % 1000 == 0; });
  cluster_.listed_leases = 0;
  Run(12);
  EXPECT_LE(cluster_.listed_leases, 120'000);
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, IdleClusterWritesLittleAndItsTimesResolve) {
  options_.base_interval = absl::Minutes(10);
  WriteRevisions(1);
  Run(3600);
  EXPECT_LE(store_.Names("/changes/").size(), 20u);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(1));
  EXPECT_THAT(cluster_.reports, SizeIs(61));
  EXPECT_EQ(agents_[0]->journal.progress().restorable.time_ms, environment_.NowMillis());
  ExpectCurrentState({.time = clock_.Wall() - absl::Minutes(6)});
  EXPECT_THAT(RestoreError({.time = clock_.Wall() + absl::Seconds(1)}),
              AllOf(HasSubstr("does not cover"), HasSubstr("may not be uploaded yet")));
}

TEST_F(ContinuousBackupTest, ResolvesTimesAtWhichAgentWasDown) {
  Run(2);
  Restart();
  for (int i = 0; i < 5; ++i) {
    clock_.Advance(absl::Minutes(1));
    cluster_.Write({"a"}, "1");
  }
  Run(6);
  EXPECT_EQ(Restore({.time = clock_.Wall() - absl::Seconds(90)}).value().point.revision, 4);
}

TEST_F(ContinuousBackupTest, ReportsEarlierWritesThatFollowLateWriteOfReturningShard) {
  Run(10);
  clock_.Advance(absl::Minutes(2));
  const absl::Time written = clock_.Wall();
  cluster_.Write({"late1", "late2", "late3"}, std::string(3000, 'v'));
  cluster_.history.back().time_ms += 120'000;
  for (int i = 0; i < 5; ++i) cluster_.Write({"early"}, std::string(3000, 'v'));
  clock_.Advance(absl::Minutes(2));
  // The late write also dates the revisions that the next agent reads.
  ASSERT_EQ(agents_[0]->tailer.Poll().value(), Tailer::State::kBehind);
  while (agents_[0]->journal.Upload(/*flush=*/true).value()) continue;
  Restart();
  Run(6);

  const RestoreOptions options = {.time = written + absl::Minutes(1),
                                  .temp_dir = directory_.path()};
  const RestorePoint point = Restore(options).value().point;
  EXPECT_EQ(point.revision, 1);
  EXPECT_EQ(point.uncertain_revision, 7);
  EXPECT_EQ(point.time, written);
  const auto ignore = [](const kv::KeyValueView&) { return absl::OkStatus(); };
  EXPECT_EQ(ReadKeys(store_, options, {"l", "m"}, ignore).value().uncertain_revision, 0);
  EXPECT_EQ(Restore({.time = written - absl::Minutes(1)}).value().point.uncertain_revision, 0);
}

TEST_F(ContinuousBackupTest, NeverExportsPartOfLargeRevision) {
  Run(2);
  cluster_.Write({"a", "b", "c", "d", "e", "f", "g"}, std::string(3000, 'v'));
  ASSERT_EQ(agents_[0]->tailer.Poll().value(), Tailer::State::kBehind);
  ASSERT_TRUE(agents_[0]->journal.Upload(/*flush=*/true).value());
  EXPECT_EQ(Restore().value().keys, "");
  Restart();
  Run(6);
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, BuffersUpToLimitWhileStoreFails) {
  options_.max_buffered_bytes = 20'000;
  Run(2);
  store_.fault = FakeStore::Fault::kRejects;
  WriteRevisions(10, 1000);
  cluster_.compact_revision = cluster_.revision();
  WriteRevisions(50, 1000);
  EXPECT_LT(agents_[0]->journal.progress().buffered_bytes, 22'000u);
  EXPECT_EQ(agents_[0]->journal.progress().restorable.revision, 1);
  store_.fault = FakeStore::Fault::kNone;
  Run(15);
  EXPECT_THAT(List().Gaps(), IsEmpty());
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, CompactionCausesGapButNoDamage) {
  WriteRevisions(2);
  for (int i = 0; i < 3; ++i) cluster_.Write({"a"}, "1");
  clock_.Advance(absl::Minutes(1));
  const absl::Time in_gap = clock_.Wall();
  cluster_.compact_revision = 6;
  Run(6);
  EXPECT_THAT(Verify().Gaps(), ElementsAre(FieldsAre(4, 5, false)));
  EXPECT_THAT(Verify().Problems(), IsEmpty());
  EXPECT_THAT(RestoreError({.revision = 4}),
              HasSubstr("does not cover revision 4; restorable: revisions 2-3"));
  EXPECT_THAT(RestoreError({.time = in_gap}), HasSubstr("does not cover"));
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, TakesBaseWhenChangesOutgrowLastOne) {
  options_.min_bytes_between_bases = 100'000;
  WriteRevisions(15, 5000);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(1));
  WriteRevisions(15, 5000);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(2));
}

TEST_F(ContinuousBackupTest, WritesNoManifestForDamagedBase) {
  cluster_.on_chunk = [](std::string& chunk) { chunk[0] ^= 1; };
  Run(2);
  cluster_.on_chunk = nullptr;
  store_.on_put = [](const std::string& name, absl::string_view& contents) {
    if (Object::Parse(name)->kind == Object::Kind::kPart) contents.remove_suffix(1);
  };
  Run(5);
  EXPECT_THAT(store_.Names("/manifests/"), IsEmpty());
  EXPECT_THAT(store_.Names("/parts/"), IsEmpty());
  EXPECT_THAT(cluster_.reports, IsEmpty());
}

TEST_F(ContinuousBackupTest, NamesEachKindOfDamageAndRecoversFromIt) {
  WriteRevisions(5);
  cluster_.compact_revision = cluster_.revision();
  const auto intact = store_.objects;
  const std::pair<std::string, std::string> cases[] = {
      {SegmentWith(4), "revisions 2-3 "},
      {store_.Names("/changes/").back(), "revisions 2-5 "},
      {store_.Names("/parts/")[1], "nothing"},
      {store_.Names("/manifests/")[0], "nothing"}};
  for (const auto& [name, restorable] : cases) {
    std::string flipped = intact.at(name);
    flipped[flipped.size() / 2] ^= 1;
    const std::string truncated = intact.at(name).substr(0, flipped.size() - 1);
    for (const std::string& contents :
         {flipped, truncated, intact.at(SegmentWith(3)), std::string()}) {
      SCOPED_TRACE(absl::StrCat(name, " with ", contents.size(), " bytes"));
      store_.objects = intact;
      store_.objects[name] = contents;
      if (contents.empty()) store_.objects.erase(name);
      const auto names_object =
          HasSubstr(name.substr(0, Object::Parse(name)->Pattern().size() - 1));
      EXPECT_THAT(RestoreError(), AllOf(HasSubstr("DATA_LOSS"), names_object,
                                        HasSubstr("still restorable: " + restorable)));
      EXPECT_THAT(Verify().Problems(), ElementsAre(names_object));
      for (const Gap& gap : Verify().Gaps()) EXPECT_TRUE(gap.is_damage);
      if (restorable != "nothing") ExpectRevision(3);
      Restart();
      Run(6);
      ExpectCurrentState();
    }
  }
}

TEST_F(ContinuousBackupTest, DetectsLossOfNewestSegmentWithoutRevision) {
  WriteRevisions(2);
  AddRole();
  Run(6);
  store_.objects.erase(store_.Names("/changes/").back());
  EXPECT_THAT(RestoreError(), HasSubstr("is missing"));
  const absl::Time lost = clock_.Wall();
  Restart();
  Run(6);
  EXPECT_THAT(RestoreError({.time = lost}), HasSubstr("is missing"));
}

TEST_F(ContinuousBackupTest, RunningAgentReplacesErasedArchive) {
  WriteRevisions(2);
  store_.objects.clear();
  Run(36);
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, BypassesDamageWithObjectsOfSecondAgent) {
  Restart(1);
  WriteRevisions(3);
  for (const std::string& name : store_.Names("/changes/")) {
    store_.objects[name].back() ^= 1;
    ExpectRevision(4);
    store_.objects[name].back() ^= 1;
  }
}

TEST_F(ContinuousBackupTest, UploadsDuringListingAreNotDamage) {
  WriteRevisions(2);
  bool is_writing = false;
  store_.after_list = [&] {
    if (std::exchange(is_writing, true)) return;  // The agent lists objects too.
    WriteRevisions(2);
    is_writing = false;
  };
  EXPECT_THAT(List().Problems(), IsEmpty());
}

TEST_F(ContinuousBackupTest, ResumesWithoutKeyAndTakesBaseForNewRecipient) {
  const Identity first = Identity::Generate();
  const Identity second = Identity::Generate();
  options_.recipients = {first.recipient()};
  WriteRevisions(2);
  Restart();
  WriteRevisions(2);
  ASSERT_THAT(store_.Names("/manifests/"), SizeIs(1));
  ExpectCurrentState({.identities = {first}});
  EXPECT_THAT(RestoreError({.identities = {second}}),
              AllOf(HasSubstr("FAILED_PRECONDITION"), HasSubstr("/manifests/")));
  options_.recipients = {second.recipient()};
  options_.change_policy = true;
  Restart();
  WriteRevisions(2);
  ExpectCurrentState({.identities = {second}});
}

TEST_F(ContinuousBackupTest, RetentionRemovesOrphansButKeepsWindowAndForeignFiles) {
  options_.base_interval = absl::Hours(1);
  options_.retention = absl::Hours(3);
  const std::string orphan =
      Object{cluster_.uuid, Object::Kind::kPart, environment_.NewSeriesId()}.Name();
  store_.objects = {{orphan, ""}, {orphan + ".foreign", ""}, {"foreign", ""}};
  for (int hour = 0; hour < 8; ++hour) {
    clock_.Advance(absl::Hours(1));
    WriteRevisions(2);
    EXPECT_EQ(store_.objects.contains(orphan), hour < 5);
  }
  EXPECT_THAT(store_.Names("foreign"), SizeIs(2));
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(4));
  EXPECT_EQ(SegmentWith(3), "none");
  EXPECT_EQ(RestoreError({.time = clock_.Wall() - *options_.retention}), "OK");

  // Only the agent's clock jumps.
  const std::vector<std::string> manifests = store_.Names("/manifests/");
  clock_.Advance(absl::Hours(100));
  cluster_.clock_offset = -absl::Hours(100);
  WriteRevisions(1);
  EXPECT_EQ(store_.Names("/manifests/"), manifests);
}

TEST_F(ContinuousBackupTest, NewClusterNeitherExpiresNorShadowsOldOne) {
  options_.retention = options_.base_interval = absl::Minutes(1);
  WriteRevisions(3);
  const std::string old_uuid = cluster_.uuid.ToString();
  const std::string old_keys = ModelKeys(4);
  cluster_.uuid = {2, 2};
  cluster_.history.resize(2);
  Run(1000);
  EXPECT_THAT(RestoreError(), AllOf(HasSubstr("--cluster-uuid"), HasSubstr(old_uuid)));
  EXPECT_EQ(Restore({.cluster_uuid = old_uuid}).value().keys, old_keys);
  ExpectCurrentState({.cluster_uuid = cluster_.uuid.ToString()});
}

TEST_F(ContinuousBackupTest, RejectsSuccessorThatMayHaveRunBesideIdleCluster) {
  WriteRevisions(1);
  Run(1000);
  cluster_.uuid = {2, 2};
  Restart();
  WriteRevisions(1);
  EXPECT_THAT(RestoreError({.min_successor_revision = 0}), HasSubstr("--cluster-uuid"));
}

TEST_F(ContinuousBackupTest, SelectsSuccessorOfClusterThatMissedAnUpload) {
  WriteRevisions(1);
  Run(1000);
  clock_.Advance(2 * options_.max_idle_interval());
  cluster_.uuid = {2, 2};
  Restart();
  WriteRevisions(1);
  ExpectCurrentState({.min_successor_revision = 0});
}

TEST_F(ContinuousBackupTest, RejectsClusterThatLostRevisions) {
  WriteRevisions(3);
  cluster_.history.resize(3);
  Restart();
  EXPECT_TRUE(absl::IsAlreadyExists(agents_[0]->tailer.Poll().status()));
}

TEST_F(ContinuousBackupTest, RemembersRollback) {
  WriteRevisions(3);
  const auto history = cluster_.history;
  cluster_.history.resize(3);
  Run(1);
  cluster_.history = history;
  Restart();
  EXPECT_TRUE(absl::IsAlreadyExists(agents_[0]->tailer.Poll().status()));
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, DetectsRollbackAfterRevisionHasCaughtUp) {
  WriteRevisions(3);
  cluster_.history.resize(3);
  for (int i = 0; i < 5; ++i) cluster_.Write({"other"}, "1");
  clock_.Advance(options_.base_interval);
  EXPECT_TRUE(absl::IsAborted(agents_[0]->maintainer.Step().status()));
  for (const kv::Revision compact_revision : {0, 0, 7}) {
    cluster_.compact_revision = compact_revision;
    EXPECT_TRUE(absl::IsAlreadyExists(agents_[0]->tailer.Poll().status()));
    store_.objects.erase(RollbackMarkerName(cluster_.uuid));
    Restart();
  }
  EXPECT_EQ(List().NewestRevision(), 4);
}

TEST_F(ContinuousBackupTest, ContinuesAfterAgentOfOutdatedCopyClosedArchive) {
  WriteRevisions(2);
  FakeCluster copy = cluster_;
  WriteRevisions(1);
  const AgentEnvironment environment = {options_, copy, store_, clock_, logger_};
  EXPECT_TRUE(absl::IsAlreadyExists(Parts(&environment).tailer.Poll().status()));
  clock_.Advance(absl::Minutes(10));
  WriteRevisions(2);
  ExpectCurrentState();
  const std::string marker = RollbackMarkerName(cluster_.uuid);
  EXPECT_THAT(log_, HasSubstr(marker));
  Restart();
  EXPECT_THAT(agents_[0]->tailer.Poll().status().ToString(), HasSubstr("delete " + marker));
  store_.objects.erase(marker);
  WriteRevisions(1);
  ExpectCurrentState();
  EXPECT_THAT(Verify().Problems(), IsEmpty());
}

TEST_F(ContinuousBackupTest, ClosesArchiveThatCopyOfIdleClusterHasContinued) {
  WriteRevisions(2);
  FakeCluster copy = cluster_;
  const AgentEnvironment environment = {options_, copy, store_, clock_, logger_};
  agents_.push_back(std::make_unique<Parts>(&environment));
  copy.Write({"staging"}, "1");
  Run(6);
  WriteRevisions(3);
  clock_.Advance(absl::Minutes(10));
  for (const auto& agent : agents_) EXPECT_EQ(agent->maintainer.Step().status(), DivergedError());
  Restart();
  EXPECT_EQ(agents_[0]->tailer.Poll().status(), DivergedError());
  EXPECT_THAT(Restore({.revision = 4}).value().point.problems, ElementsAre(HasSubstr("its copy")));
  ExpectRevision(3);
}

TEST_F(ContinuousBackupTest, RollbackIsNotDivergence) {
  WriteRevisions(3);
  cluster_.history.resize(3);
  clock_.Advance(absl::Minutes(10));
  EXPECT_TRUE(agents_[0]->maintainer.Step().value());
  EXPECT_THAT(List().Problems(), IsEmpty());
}

TEST_F(ContinuousBackupTest, OldRunWhoseTimeMarkWasDiscardedIsNotDivergence) {
  WriteRevisions(2);
  const kv::Revision end_of_old_run = cluster_.revision();
  clock_.Advance(absl::Hours(2));
  Restart();
  WriteRevisions(2);
  cluster_.history[end_of_old_run].time_ms = 0;
  clock_.Advance(absl::Minutes(10));
  EXPECT_EQ(agents_[0]->maintainer.Step().status(), absl::OkStatus());
  EXPECT_FALSE(List().has_diverged());
}

TEST_F(ContinuousBackupTest, UsesBaseAgainOnceAllItsPartsAreIntact) {
  WriteRevisions(2);
  const std::vector<std::string> parts = store_.Names("/parts/");
  for (const std::string& part : {parts.at(0), parts.at(1)}) store_.objects[part].back() ^= 1;
  cluster_.on_chunk = [](std::string& chunk) { chunk[0] ^= 1; };  // Prevents a new base.
  Restart();
  Run(1);
  for (const std::string& part : {parts[0], parts[1]}) {
    EXPECT_FALSE(agents_[0]->journal.progress().has_base);
    store_.objects[part].back() ^= 1;
    Run(61);
  }
  EXPECT_TRUE(agents_[0]->journal.progress().has_base);
}

TEST_F(ContinuousBackupTest, RetentionKeepsPredecessorOfDamagedBase) {
  options_.base_interval = absl::Hours(1);
  options_.retention = absl::Hours(3);
  for (int hour = 0; hour < 5; ++hour) {
    clock_.Advance(absl::Hours(1));
    WriteRevisions(2);
    if (hour == 1) store_.objects[store_.Names("/parts/").back()].back() ^= 1;
  }
  EXPECT_EQ(RestoreError({.time = clock_.Wall() - *options_.retention}), "OK");
}

TEST_F(ContinuousBackupTest, NeverDropsEncryptionAndReportsUnencryptedObjects) {
  const Identity key = Identity::Generate();
  WriteRevisions(2);
  options_.recipients = {key.recipient()};
  options_.change_policy = true;
  Restart();
  WriteRevisions(2);
  EXPECT_THAT(Restore({.identities = {key}}).value().point.problems, IsEmpty());
  EXPECT_THAT(Restore({.revision = 2, .identities = {key}}).value().point.problems,
              ElementsAre(HasSubstr("not encrypted")));
  options_.recipients.clear();
  Restart();
  EXPECT_TRUE(absl::IsFailedPrecondition(agents_[0]->tailer.Poll().status()));
}

TEST_F(ContinuousBackupTest, KeepsEncryptionIfOnlyHeadsAreReadable) {
  options_.recipients = {Identity::Generate().recipient()};
  Restart();
  WriteRevisions(2);
  store_.objects.erase("policy");
  for (const auto& [name, contents] : store_.objects) {
    if (name.find("/heads/") == std::string::npos) store_.unreadable.insert(name);
  }
  options_.recipients.clear();
  Restart();
  EXPECT_TRUE(absl::IsUnavailable(agents_[0]->tailer.Poll().status()));
  EXPECT_FALSE(store_.objects.contains("policy"));
}

TEST_F(ContinuousBackupTest, DamagedNewestHeadRequiresTarget) {
  WriteRevisions(3);
  const std::string last = store_.Names("/changes/").back();
  store_.objects.erase(last);
  store_.objects[Object::Parse(last)->Head().Name()].resize(10);
  EXPECT_THAT(RestoreError(), HasSubstr("--rev;"));
  ExpectRevision(3);
}

TEST_F(ContinuousBackupTest, IgnoresStrayManifests) {
  WriteRevisions(2);
  Object stray = Object::Parse(store_.Names("/manifests/")[0]).value();
  stray.from_revision = stray.to_revision = 1'000'000;
  for (const int64_t index : {stray.index, int64_t{0}, int64_t{5}}) {
    stray.index = index;
    store_.objects[stray.Name()];
    stray.series = environment_.NewSeriesId();
  }
  Restart();
  WriteRevisions(5);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(4));
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, IgnoresNameWhoseRevisionWouldOverflow) {
  WriteRevisions(2);
  const Object stray = {.cluster = cluster_.uuid,
                        .to_revision = std::numeric_limits<kv::Revision>::max()};
  store_.objects[stray.Name()];
  ExpectCurrentState();
}

TEST_F(ContinuousBackupTest, WritesHeadRarelyDuringBacklog) {
  WriteRevisions(2);
  for (int i = 0; i < 30; ++i) cluster_.Write({"a"}, std::string(3000, 'v'));
  int heads = 0;
  store_.on_put = [&](const std::string& name, absl::string_view&) {
    heads += Object::Parse(name)->kind == Object::Kind::kHead;
  };
  Run(6);
  EXPECT_LE(heads, 2);
  store_.objects.erase(SegmentWith(cluster_.revision()));
  EXPECT_THAT(RestoreError(), HasSubstr("is missing"));
}

TEST_F(ContinuousBackupTest, PlansOverWeekOfSegments) {
  Run(1);
  Object segment = {
      .cluster = cluster_.uuid, .series = environment_.NewSeriesId(), .to_revision = 1};
  for (; segment.index < 120'000; ++segment.index) {
    segment.from_revision = segment.to_revision++;
    store_.objects[segment.Name()];
  }
  const Catalog catalog = List();
  EXPECT_EQ(catalog.Windows().at(0).last.revision, 120'001);
  EXPECT_EQ(catalog.PlanFor(1001).value().runs.back().size(), 1000u);
}

TEST(TransferEachTest, OverlapsRequests) {
  absl::Mutex mutex;
  int missing = 32;
  const auto wait_for_all = [&](const Object&) -> Transferred {
    absl::MutexLock lock(&mutex);
    --missing;
    mutex.Await(absl::Condition(+[](int* count) { return *count == 0; }, &missing));
    return "";
  };
  const auto consume = [](const Object&, const Transferred& result) { return result.status(); };
  EXPECT_EQ(TransferEach(std::vector<Object>(32), wait_for_all, consume), absl::OkStatus());
}

class RandomBackupTest : public ContinuousBackupTest, public ::testing::WithParamInterface<int> {
 protected:
  void ChangeCluster() {
    const auto lease = static_cast<int64_t>(random_.Between(1, 8));
    if (random_.Chance(0.1)) return cluster_.Revoke(lease);
    if (random_.Chance(0.05)) return AddRole();
    if (random_.Chance(0.2)) cluster_.leases[lease] = 100 * lease;
    std::vector<std::string> keys(random_.Between(1, 6));
    for (std::string& key : keys) {
      for (auto i = random_.Between(1, 3); i > 0; --i) key += "a\0\1"[random_.Below(3)];
    }
    const size_t bytes = random_.Below(random_.Chance(0.1) ? 3000 : 3);
    cluster_.Write(keys, std::string(bytes, 'v'), cluster_.leases.contains(lease) ? lease : 0);
  }

  // Runs any step except those of the maintainers, which this method interrupts.
  void Step() {
    clock_.Advance(absl::Milliseconds(random_.Between(1, 2000)));
    if (random_.Chance(0.2)) ChangeCluster();
    if (random_.Chance(0.2)) {
      cluster_.is_down = random_.Chance(0.1);
      store_.fault = static_cast<FakeStore::Fault>(random_.Chance(0.2) ? random_.Between(1, 2) : 0);
      store_.undeletable_suffix = absl::StrCat(random_.Below(20));
    }
    if (compacts_ && random_.Chance(0.01)) cluster_.compact_revision = cluster_.revision();
    Parts& agent = *agents_[random_.Below(agents_.size())];
    if (random_.Chance(0.8)) agent.tailer.Poll().IgnoreError();
    if (random_.Chance(0.6)) agent.journal.Upload(/*flush=*/false).IgnoreError();
  }

  void CheckWindow(const Window& window) {
    const auto revision =
        static_cast<kv::Revision>(random_.Between(window.first.revision, window.last.revision));
    ExpectRevision(revision);
    const auto time_ms =
        static_cast<int64_t>(random_.Between(window.first.time_ms, window.last.time_ms));
    std::string keys;
    const auto point =
        ReadKeys(store_, {.time = absl::FromUnixMillis(time_ms), .temp_dir = directory_.path()},
                 {"a", "b"}, [&](const kv::KeyValueView& pair) {
                   keys += PairText(pair);
                   return absl::OkStatus();
                 });
    ASSERT_EQ(point.status(), absl::OkStatus());
    EXPECT_EQ(keys, ModelKeys(point->revision, "a"));
    EXPECT_LE(cluster_.history[point->revision].time_ms, time_ms);
    if (point->revision < window.last.revision) {
      EXPECT_GE(cluster_.history[point->revision + 1].time_ms, time_ms - 2000);
    }
  }

  Random random_{static_cast<uint64_t>(GetParam())};
  const bool compacts_ = GetParam() % 4 >= 2;
};

TEST_P(RandomBackupTest, ExportsEqualModelDespiteFaults) {
  options_.upload_interval = absl::Seconds(2);
  options_.base_interval = absl::Minutes(2);
  options_.retention = absl::Minutes(6);
  Restart(GetParam() % 2);
  Run(1);
  cluster_.on_chunk = [&](std::string&) { Step(); };
  for (int i = 0; i < 800; ++i) {
    Step();
    if (random_.Chance(0.02)) Restart(random_.Below(agents_.size()));
    agents_[random_.Below(agents_.size())]->maintainer.Step().IgnoreError();
    if (i % 100 != 0 || store_.fault != FakeStore::Fault::kNone) continue;
    EXPECT_THAT(List().Problems(), IsEmpty());
    CheckWindow(List().Windows().back());
  }
  cluster_.on_chunk = nullptr;
  cluster_.is_down = false;
  store_.fault = FakeStore::Fault::kNone;
  Run(70);
  ExpectCurrentState();
  const Catalog catalog = Verify();
  EXPECT_THAT(catalog.Problems(), IsEmpty());
  EXPECT_TRUE(compacts_ || catalog.Gaps().empty()) << catalog.DescribeWindows();
  EXPECT_LE(absl::FromUnixMillis(catalog.Windows().at(0).first.time_ms),
            clock_.Wall() - *options_.retention);
  for (const Window& window : catalog.Windows()) {
    for (int i = 0; i < 5; ++i) CheckWindow(window);
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, RandomBackupTest, ::testing::Range(0, 8));

}  // namespace
}  // namespace synod::archive
