// Tests that a failed read of an object is reported as such, and never as damage.
#include <string>

#include "gmock/gmock.h"
#include "tests/unit/tools/archive/continuous_backup_fixture.h"

namespace synod::archive {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using ::testing::SizeIs;

using FailedReadsTest = ContinuousBackupTest;

TEST_F(FailedReadsTest, UnreadableObjectIsNotDamage) {
  WriteRevisions(2);
  for (const char* kind : {"/heads/", "/changes/", "/parts/", "/manifests/"}) {
    const std::string name = store_.Names(kind).back();
    store_.unreadable = {name};
    Catalog catalog = List();
    absl::Status status = ArchiveReader(&store_, &catalog, {}).VerifyAll();
    for (const absl::Status& error : catalog.read_errors()) status.Update(error);
    EXPECT_EQ(status, absl::UnavailableError("cannot read " + name));
    EXPECT_THAT(catalog.Problems(), IsEmpty());
    EXPECT_THAT(RestoreError(), Not(HasSubstr("DATA_LOSS")));
  }
}

TEST_F(FailedReadsTest, FailureOfAllReadsIsNotDamage) {
  WriteRevisions(2);
  for (const auto& [name, contents] : store_.objects) store_.unreadable.insert(name);
  EXPECT_THAT(RestoreError(), HasSubstr("UNAVAILABLE"));
  EXPECT_THAT(RestoreError({.revision = 2}), HasSubstr("UNAVAILABLE"));
}

TEST_F(FailedReadsTest, RestoreBypassesUnreadableBase) {
  WriteRevisions(2);
  clock_.Advance(options_.base_interval);
  WriteRevisions(2);
  const std::string name = store_.Names("/parts/").back();
  store_.unreadable = {name};
  ExpectCurrentState();
  EXPECT_THAT(Restore().value().point.problems,
              ElementsAre("an object was bypassed: cannot read " + name));
}

TEST_F(FailedReadsTest, AgentReplacesBaseOnlyIfItStaysUnreadable) {
  WriteRevisions(2);
  store_.unreadable = {store_.Names("/parts/").back()};
  Restart();
  WriteRevisions(10);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(1));
  EXPECT_THAT(agents_[0]->maintainer.Problem(), HasSubstr("cannot read"));
  clock_.Advance(kMaxUnreadableTime);
  WriteRevisions(12);
  EXPECT_THAT(store_.Names("/manifests/"), SizeIs(2));
  EXPECT_EQ(agents_[0]->maintainer.Problem(), "");
  EXPECT_THAT(log_, Not(HasSubstr("damage")));
  ExpectCurrentState();
}

TEST_F(FailedReadsTest, AgentWaitsForNewestHeadBeforeItResumes) {
  WriteRevisions(2);
  store_.unreadable = {
      Object::Parse(store_.Names("/changes/").back()).value_or(Object()).Head().Name()};
  Restart();
  EXPECT_TRUE(absl::IsUnavailable(agents_[0]->tailer.Poll().status()));
  clock_.Advance(kMaxUnreadableTime);
  WriteRevisions(2);
  ExpectCurrentState();
}

TEST_F(FailedReadsTest, RetentionReportsUnreadableBaseAndKeepsEverything) {
  options_.base_interval = absl::Hours(1);
  options_.retention = absl::Hours(3);
  const auto run_hours = [&](int hours) {
    for (int hour = 0; hour < hours; ++hour) {
      clock_.Advance(absl::Hours(1));
      WriteRevisions(2);
    }
  };
  run_hours(3);
  const std::string oldest = store_.Names("/manifests/").front();
  for (const std::string& name : store_.Names("/parts/")) store_.unreadable.insert(name);
  run_hours(2);
  const Maintainer& maintainer = agents_[0]->maintainer;
  EXPECT_TRUE(store_.objects.contains(oldest));
  EXPECT_GT(maintainer.retention_failures(), 0U);
  EXPECT_THAT(maintainer.Problem(), AllOf(HasSubstr("retention"), HasSubstr("cannot read")));
  EXPECT_THAT(log_, Not(HasSubstr("damage")));

  store_.unreadable.clear();
  run_hours(1);
  EXPECT_FALSE(store_.objects.contains(oldest));
  EXPECT_EQ(maintainer.Problem(), "");
}

}  // namespace
}  // namespace synod::archive
