#include "common/diagnosis/diagnose.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Condition;
using cluster::v1::View;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

// A cluster whose members n1, n2, ... have the IDs 1, 2, ... and are led by n1. The parameter
// selects restricted views.
class DiagnoseTest : public ::testing::TestWithParam<bool> {
 protected:
  DiagnoseTest() { Reset(3); }

  void Reset(int size) {
    for (int id = 1; id <= size; ++id) {
      View& view = views_[id] = {};
      view.set_cluster_uuid("first");
      view.set_member_id(id);
      view.set_name(absl::StrCat("n", id));
      view.set_release("1.0.0");
      view.set_commit("abc");
      view.set_leader_id(1);
      for (int other = 1; other <= size; ++other) {
        cluster::v1::Member& member = *view.add_members();
        member.set_id(other);
        member.set_name(absl::StrCat("n", other));
        member.add_client_urls(absl::StrCat("https://host", other, ":2379"));
        member.set_max_cluster_version(2);
      }
      observations_[id] = {absl::StrCat("host", id, ":2379")};
    }
  }

  Condition& Report(int id, Condition::Kind kind, double value = 0, int peer = 0) {
    Condition& condition = *views_[id].add_conditions();
    condition.set_kind(kind);
    condition.set_duration_ms(40'000);
    condition.set_value(value);
    condition.set_peer_id(peer);
    return condition;
  }

  void CutLink(int a, int b) {
    for (const auto& [from, to] : {std::pair(a, b), std::pair(b, a)}) {
      if (views_[from].members(to - 1).max_cluster_version() == 0) continue;
      views_[from].mutable_members(to - 1)->clear_max_cluster_version();
      Report(from, Condition::PEER_UNREACHABLE, 0, to);
    }
  }

  void Hide(int id) {
    observations_[id].state = Observation::State::kUnreachable;
    observations_[id].reason = "connection refused";
  }

  void Kill(int id) {
    Hide(id);
    for (const auto& [other, view] : views_) {
      if (other != id) CutLink(id, other);
    }
  }

  void LoseLeader(int id) {
    views_[id].clear_leader_id();
    views_[id].set_quorum_contact_age_ms(12'000);
    Report(id, Condition::NO_LEADER);
  }

  static View Restrict(View view) {
    view.mutable_restriction()->set_member_count(view.members_size());
    view.mutable_restriction()->set_non_voting(view.members(view.member_id() - 1).non_voting());
    view.clear_members();
    if (view.leader_id() != view.member_id()) view.clear_leader_id();
    for (Condition& condition : *view.mutable_conditions()) condition.clear_peer_id();
    return view;
  }

  cluster::v1::Diagnosis Result() {
    Evidence evidence;
    for (auto [id, observation] : observations_) {
      if (views_.contains(id)) {
        observation.view = std::make_shared<View>(GetParam() ? Restrict(views_[id]) : views_[id]);
      }
      evidence.observations.push_back(observation);
    }
    return Diagnose(evidence);
  }

  std::vector<std::string> Titles() {
    std::vector<std::string> titles;
    for (const auto result = Result(); const auto& problem : result.problems()) {
      EXPECT_NE(problem.remedy(), "");
      titles.push_back(problem.title());
    }
    return titles;
  }

  std::map<int, View> views_;
  std::map<int, Observation> observations_;
};

INSTANTIATE_TEST_SUITE_P(Restricted, DiagnoseTest, ::testing::Bool());

TEST_P(DiagnoseTest, HealthyCluster) {
  EXPECT_EQ(Result().summary(), "Healthy: 3 of 3 members are up and in sync; n1 is the leader");
}

TEST_P(DiagnoseTest, TakesDowntimeFromPeers) {
  Kill(2);
  EXPECT_EQ(Result().summary(), "Degraded: n2 down for 40 s; one more failure stops writes");
  EXPECT_THAT(Titles(), ElementsAre("n2 down for 40 s"));
}

TEST_P(DiagnoseTest, WarnsOfNextFailureOnlyWithoutMargin) {
  Reset(5);
  Kill(2);
  EXPECT_EQ(Result().summary(), "Degraded: n2 down for 40 s");
  Kill(3);
  EXPECT_THAT(Result().summary(), HasSubstr("one more failure stops writes"));
}

TEST_P(DiagnoseTest, NonVotingMembersDoNotCountTowardQuorum) {
  for (auto& [id, view] : views_) {
    for (const int index : {1, 2}) view.mutable_members(index)->set_non_voting(true);
  }
  Kill(2);
  Kill(3);
  EXPECT_EQ(Result().summary(), "Degraded: n2 down for 40 s");
}

TEST_P(DiagnoseTest, ShortElectionIsNotCritical) {
  Kill(1);
  for (const int id : {2, 3}) LoseLeader(id);
  EXPECT_EQ(Result().verdict(), "critical");
  for (const int id : {2, 3}) views_[id].set_quorum_contact_age_ms(500);
  EXPECT_EQ(Result().verdict(), "degraded");
  EXPECT_THAT(Titles(), ElementsAre("n1 down for 40 s", "electing a leader"));
}

TEST(DiagnoseGenericTest, ConnectingBackendIsNotDown) {
  const Evidence evidence{
      {{.address = "a:1"},
       {.address = "b:1", .state = Observation::State::kUnreachable, .is_connecting = true}},
      /*generic=*/true};
  EXPECT_EQ(Diagnose(evidence).summary(), "Healthy: 1 of 2 backends are ready");
}

TEST_P(DiagnoseTest, ReportsQuorumLoss) {
  Kill(2);
  Kill(3);
  EXPECT_EQ(Result().verdict(), GetParam() ? "degraded" : "critical");
  LoseLeader(1);
  Report(1, Condition::HIGH_ERROR_RATE, 1);
  EXPECT_EQ(Result().summary(),
            "Critical: no quorum for 12 s; writes and linearizable reads have stopped");
  EXPECT_THAT(Titles(), ElementsAre("no quorum for 12 s", "n2 down for 40 s", "n3 down for 40 s"));
}

TEST_P(DiagnoseTest, MembersThatOnlyTheObserverCannotReachKeepTheQuorum) {
  Hide(2);
  Hide(3);
  EXPECT_THAT(Titles(), ElementsAre("n2 unreachable", "n3 unreachable"));
  Kill(3);
  EXPECT_EQ(Result().verdict(), "degraded");
  Hide(1);
  EXPECT_EQ(Result().summary(), "Critical: no endpoint returned a cluster view");
}

TEST_P(DiagnoseTest, DistinguishesBrokenLinkFromIsolatedMember) {
  CutLink(2, 3);
  EXPECT_THAT(Titles(), ElementsAre(HasSubstr("no connection between n2 and ")));
  CutLink(1, 3);
  LoseLeader(3);
  EXPECT_THAT(Titles(), ElementsAre("n3 isolated for 12 s"));
}

TEST_P(DiagnoseTest, AttributesLinkConditionsToCommonMember) {
  for (const int peer : {1, 2}) {
    Report(3, Condition::CLOCK_SKEW, -30, peer);
    Report(peer, Condition::CLOCK_SKEW, 30, 3);
  }
  ASSERT_THAT(Titles(), ElementsAre("clock skew between n3 and 2 peers for 40 s"));
  EXPECT_EQ(Result().problems(0).detail(), "the clock of n3 is 30 s ahead");
}

TEST_P(DiagnoseTest, DoesNotBlameLinksForPausedMember) {
  Hide(3);
  for (const int peer : {1, 2}) Report(peer, Condition::SLOW_LINK, 3, 3);
  EXPECT_THAT(Titles(), ElementsAre("n3 unreachable"));
}

TEST_P(DiagnoseTest, TakesAlarmsFromMostAdvancedMember) {
  views_[2].add_alarms("NOSPACE");
  views_[2].set_applied_slot(5);
  Report(2, Condition::NOSPACE_ALARM, 0, 3);
  EXPECT_EQ(Result().summary(), "Critical: NOSPACE alarm active for 40 s; puts are rejected");
  views_[3].set_applied_slot(6);
  EXPECT_EQ(Result().verdict(), "healthy");
}

TEST_P(DiagnoseTest, ReportsStandbyAndUnfinishedSwitch) {
  for (const int member : {1, 2, 3}) Report(member, Condition::STANDBY, 0);
  EXPECT_EQ(Result().verdict(), "warning");
  for (const int member : {1, 2, 3}) Report(member, Condition::SWITCHING, 0);
  EXPECT_EQ(Result().summary(),
            "Critical: switch from etcd unfinished for 40 s; etcd may reject writes");
}

TEST_P(DiagnoseTest, ListsProblemsBySeverityWithCausesFirst) {
  Report(1, Condition::STALE_BACKUP, 100'000);
  Report(1, Condition::SLOW_REQUESTS, 0.5);
  Report(1, Condition::NEAR_QUOTA, 1000);
  Report(2, Condition::LOW_DISK_SPACE, 1000);
  Report(2, Condition::CERTIFICATE_EXPIRING, 5 * 86'400).set_flag("cert-file");
  Report(3, Condition::LAGGING, 900);
  Report(3, Condition::SLOW_DISK, 0.2);
  views_[3].set_commit("def");
  EXPECT_THAT(Titles(), ElementsAre("slow disk on n3 for 40 s", "n3 lagging for 40 s",
                                    "slow requests on n1 for 40 s", "n2 low on disk space for 40 s",
                                    "n1 near its quota for 40 s",
                                    "certificate in --cert-file of n2 expires in 5 days",
                                    "mixed versions", "backup overdue for 40 s"));
}

TEST_P(DiagnoseTest, ReportsDamageAsDegradedAndRepairsAsWarning) {
  Report(1, Condition::REPAIRED, 2);
  EXPECT_EQ(Result().summary(), "Warning: damage repaired on n1");
  Report(2, Condition::DAMAGED, 0);
  EXPECT_EQ(Result().summary(), "Degraded: n2 damaged for 40 s");
  Report(3, Condition::DAMAGED, 1);
  Report(3, Condition::FAILING_DISK, 0);
  EXPECT_EQ(Result().problems(1).detail(), "no reachable member has a good copy of 1 value");
  EXPECT_EQ(Result().problems(2).title(), "failing disk on n3 for 40 s");
}

TEST_P(DiagnoseTest, ReportsStallOnceFromMemberOrPeers) {
  for (const int id : {1, 2}) Report(id, Condition::STALLED, 0, 3);
  if (!GetParam()) {
    EXPECT_THAT(Titles(), ElementsAre("n3 stalled for 40 s"));
  }
  Report(3, Condition::STALLED, 43);
  EXPECT_THAT(Titles(), ElementsAre("n3 stalled for 40 s"));
}

TEST_P(DiagnoseTest, SaysWhatIsLackingToCatchUp) {
  Report(1, Condition::LOG_NOT_RETAINED, 0, 3);
  Report(2, Condition::CATCH_UP_DISK_FULL, 0);
  Report(3, Condition::CATCH_UP_TOO_SLOW, 0.5);
  EXPECT_THAT(Titles(), ElementsAre("disk of n1 too full to let a peer catch up for 40 s",
                                    "disk of n2 too full to catch up for 40 s",
                                    "link of n3 too slow to catch up for 40 s"));
}

TEST_P(DiagnoseTest, NamesAlarmOwnerThatIsNotMember) {
  views_[1].add_alarms("CORRUPT");
  Report(1, Condition::CORRUPT_ALARM, 0, 0xabc);
  EXPECT_EQ(Result().problems(0).detail(),
            GetParam() ? "" : "raised for abc, which is not a member");
}

TEST_P(DiagnoseTest, NamesEveryMemberWithCorruptAlarm) {
  views_[1].add_alarms("CORRUPT");
  for (const int id : {2, 3}) views_[1].add_diverged_members(id);
  Report(1, Condition::CORRUPT_ALARM, 0, 3);
  EXPECT_EQ(Result().problems(0).detail(), GetParam() ? "" : "raised for n3, n2");
}

TEST_P(DiagnoseTest, NamesEachLimitAndReportsHistoryOnce) {
  Report(2, Condition::LIMIT_REACHED, 3).set_limit("connections");
  Report(2, Condition::LIMIT_REACHED, 1).set_limit("header_size");
  for (const int id : {2, 3}) Report(id, Condition::UNCOMPACTED_HISTORY, 200'000);
  EXPECT_THAT(Titles(),
              ElementsAre("limit connections reached on n2", "limit header_size reached on n2",
                          "history growing without compaction for 40 s"));
  EXPECT_EQ(Result().verdict(), "warning");
}

TEST_P(DiagnoseTest, StartingMemberIsNotHealthy) {
  views_[2].set_starting(true);
  EXPECT_EQ(Result().summary(), "Degraded: n2 starting");
}

TEST_P(DiagnoseTest, UnobservedMemberIsNotHealthy) {
  observations_.erase(3);
  EXPECT_THAT(Titles(), ElementsAre(GetParam() ? "1 of 3 members not checked" : "n3 unreachable"));
}

TEST_P(DiagnoseTest, ExtraAddressIsNotCountedAsVoter) {
  observations_[9].address = "old:2379";
  Hide(9);
  EXPECT_EQ(Result().summary(), "Warning: address old:2379 unusable");
}

TEST_P(DiagnoseTest, DetectsSplitBrain) {
  views_[3].set_cluster_uuid("second");
  EXPECT_THAT(Titles(), ElementsAre(HasSubstr("different clusters")));
}

TEST_P(DiagnoseTest, DrainingAllBackendsIsCritical) {
  observations_[1].state = Observation::State::kDrained;
  EXPECT_EQ(Result().summary(), "Warning: n1 drained");
  observations_[2].state = observations_[3].state = Observation::State::kDrained;
  EXPECT_EQ(Result().summary(), "Critical: no backend in rotation");
  EXPECT_EQ(Result().problems(0).remedy(),
            "Run 'synodctl lb undrain' for at least one backend, or change its registration.");
}

TEST_P(DiagnoseTest, LearnerThatNeverJoinedIsNotToBeRestarted) {
  for (auto& [id, view] : views_) {
    cluster::v1::Member& learner = *view.add_members();
    learner.set_id(4);
    learner.set_non_voting(true);
  }
  EXPECT_EQ(Result().problems(0).kind(), GetParam() ? "members_unchecked" : "member_not_started");
}

TEST_P(DiagnoseTest, EscapesControlCharacters) {
  Kill(2);
  observations_[2].reason = "\x1b[2J\xff";
  EXPECT_EQ(Result().problems(0).detail(), "host2:2379: \\x1b[2J\\xff");
}

TEST(GenericDiagnoseTest, JudgesBackendsByTheirState) {
  Evidence evidence{.observations = {{"a:1"}, {"b:1"}}, .generic = true};
  EXPECT_EQ(Diagnose(evidence).summary(), "Healthy: 2 of 2 backends are ready");
  evidence.observations[0] = {"a:1", Observation::State::kUnreachable, "refused", absl::Minutes(3)};
  EXPECT_EQ(Diagnose(evidence).summary(), "Degraded: a:1 down for 3 min");
  evidence.observations[1] = {"b:1", Observation::State::kAvoided, "ejected", absl::Seconds(5)};
  EXPECT_EQ(Diagnose(evidence).summary(), "Critical: no backend in rotation for 5 s");
  evidence.observations.clear();
  EXPECT_EQ(Diagnose(evidence).verdict(), "critical");
}

TEST(GenericDiagnoseTest, RemedyForFailingRouteFitsItsError) {
  using enum absl::StatusCode;
  for (const auto& [code, advice] : {std::pair(kUnimplemented, "names in the routes"),
                                     {kUnavailable, "backends are ready"},
                                     {kDeadlineExceeded, "timeout"},
                                     {kPermissionDenied, "credentials"},
                                     {kInternal, "backends' logs"}}) {
    const Evidence evidence{
        .observations = {{"a:1"}}, .generic = true, .failing_routes = {{"S/*", {"error", code}}}};
    EXPECT_THAT(Diagnose(evidence).problems(0).remedy(), HasSubstr(advice));
  }
}

TEST(GenericDiagnoseTest, EmptyPoolIsCriticalOnlyIfCallsDependOnIt) {
  Evidence evidence{.observations = {}, .generic = true, .registry_prefix = "canary/"};
  EXPECT_EQ(Diagnose(evidence).summary(), "Critical: no backend is registered");
  evidence.is_spare_pool = true;
  EXPECT_EQ(Diagnose(evidence).summary(),
            "Warning: no backend is registered; other pools take its share, except for calls that "
            "select it by headers");
}

TEST(GenericDiagnoseTest, BlamesDiscoveryIfNoAddressIsKnown) {
  const Evidence evidence{.observations = {}, .generic = true, .discovery_error = "no such name"};
  EXPECT_EQ(Diagnose(evidence).verdict(), "critical");
  EXPECT_EQ(Diagnose(evidence).problems(0).kind(), "discovery_failing");
}

}  // namespace
}  // namespace synod::diagnosis
