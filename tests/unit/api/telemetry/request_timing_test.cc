// Feeds scripted pipeline events to a Timeline, and checks the resulting phases and traces.
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "services/api/telemetry/phases.h"
#include "services/api/telemetry/write_trace.h"
#include "tests/support/time_points.h"

namespace synod::api {
namespace {

class RequestTimingTest : public ::testing::Test {
 protected:
  static constexpr NodeId kSelf{1};
  static constexpr NodeId kPeer{2};
  static constexpr NodeId kOtherPeer{3};
  static constexpr Slot kSlot{5};
  static constexpr uint64_t kSequence = 70;

  void Forward(int ms) {
    paxos::Ready ready;
    ready.messages.push_back(
        {kSelf, kPeer, paxos::Forward{{1, kPeer}, 0, 1, {{{kSelf, kSequence}, ""}}}});
    timeline_.OnReady(ready, AtMillisecond(ms));
  }
  void Accept(NodeId leader, int ms, Slot slot = kSlot, NodeId origin = kSelf) {
    paxos::Ready ready;
    ready.token = slot.value();
    ready.records.emplace_back(paxos::AcceptedRecord{
        slot, {1, leader}, paxos::Value::FromCommands({{{origin, kSequence}, ""}}), Slot()});
    timeline_.OnReady(ready, AtMillisecond(ms));
  }
  void Sync(int ms) { timeline_.OnPersisted(kSlot.value(), AtMillisecond(ms)); }
  void ChooseAndApply(int ms) {
    timeline_.OnChosenThrough(kSlot, AtMillisecond(ms));
    timeline_.OnApplied(kSlot, kSlot, AtMillisecond(90), AtMillisecond(98));
  }
  void ConfirmRead(uint64_t round, int ms) {
    paxos::Ready ready;
    ready.reads.push_back({round, kSlot});
    timeline_.OnReady(ready, AtMillisecond(ms));
  }

  std::string Phases() const {
    return absl::StrJoin(
        SplitIntoPhases(request_, timeline_).phases, " ", [](std::string* out, const Phase& phase) {
          absl::StrAppend(out, phase.name, "=", phase.duration / absl::Milliseconds(1));
        });
  }

  std::string Trace() {
    options_.status.self = kSelf;
    for (const NodeId id : {kSelf, kPeer, kOtherPeer}) {
      cluster::Member& member = options_.status.members.emplace_back();
      member.id = id;
      member.name = absl::StrCat("n", id.value());
      member.supported_versions = {1, 2};
    }
    return absl::StrJoin(
        CollectWriteTrace(request_, options_).steps(), ", ",
        [](std::string* out, const auto& step) {
          absl::StrAppend(out, step.name(), " ", step.member(), step.estimated() ? " ~" : " ",
                          step.has_time_us() ? absl::StrCat(step.time_us() / 1000) : step.error());
        });
  }

  group::Timeline timeline_{kSelf};
  RequestProgress request_{AtMillisecond(0), AtMillisecond(100), WriteProgress{kSequence}};
  MonotonicTime now_ = AtMillisecond(100);
  WriteTraceOptions options_{.status = {},
                             .timeline = &timeline_,
                             .fetch = [](auto...) { return absl::UnimplementedError(""); },
                             .now = [this] { return now_; },
                             .wait_for_votes = [] { return false; },
                             .deadline = MonotonicTime::InfiniteFuture()};
};

TEST_F(RequestTimingTest, FailedWriteEndsWithThePhaseInWhichItStalled) {
  request_.write->failure = group::Failure::kTimeout;
  EXPECT_EQ(Phases(), "queue=100");
  Forward(1);
  EXPECT_EQ(Phases(), "queue=1 forward=99");
  Accept(kPeer, 10);
  EXPECT_EQ(Phases(), "queue=1 forward=9 sync=90");
  Sync(30);
  EXPECT_EQ(Phases(), "queue=1 forward=9 sync=20 quorum=70");
}

TEST_F(RequestTimingTest, SlowLocalSyncIsNotAttributedToTheQuorum) {
  Accept(kSelf, 1);
  Sync(89);
  ChooseAndApply(5);
  EXPECT_EQ(Phases(), "queue=1 sync=88 quorum=0 apply_wait=1 apply=8 respond=2");
}

TEST_F(RequestTimingTest, EvictedWriteIsNotConfusedWithAnotherMembersCommand) {
  Accept(kSelf, 1);
  Accept(kSelf, 2, kSlot + group::Timeline::kCapacity, kPeer);
  EXPECT_EQ(Phases(), "unknown=100");
}

TEST_F(RequestTimingTest, ReadUsesTheFirstConfirmedRoundAfterItsArrival) {
  request_ = {.received = AtMillisecond(0), .finished = AtMillisecond(100), .read_round = 2};
  Accept(kPeer, 0);
  ConfirmRead(1, 5);
  EXPECT_EQ(Phases(), "read_index=100");
  ConfirmRead(3, 20);
  ConfirmRead(4, 30);
  EXPECT_EQ(Phases(), "read_index=20 apply_wait=80");
  ChooseAndApply(50);
  request_.read_started = AtMillisecond(99);
  EXPECT_EQ(Phases(), "read_index=20 apply_wait=78 queue=1 execute=1");
  for (size_t i = 0; i < group::Timeline::kCapacity; ++i) ConfirmRead(5 + i, 99);
  EXPECT_EQ(Phases(), "unknown=99 execute=1");
}

TEST_F(RequestTimingTest, TraceWaitsForLateVoteAndIgnoresOtherBallots) {
  Accept(kSelf, 1);
  Sync(2);
  timeline_.OnVote(kOtherPeer, {{9, kSelf}, kSlot}, AtMillisecond(2));
  timeline_.OnVote(kPeer, {{1, kSelf}, kSlot}, AtMillisecond(3));
  ChooseAndApply(3);
  options_.wait_for_votes = [&] {
    timeline_.OnVote(kOtherPeer, {{1, kSelf}, kSlot}, AtMillisecond(300));
    return true;
  };
  EXPECT_EQ(Trace(),
            "received n1 0, proposed n1 1, synced n1 2, synced n2 3, chosen n1 3, applied n1 98, "
            "synced n3 300");
}

TEST_F(RequestTimingTest, TraceAtFollowerDoesNotDependOnTheLeadersClock) {
  Forward(1);
  Accept(kPeer, 40);
  Sync(45);
  ChooseAndApply(65);
  options_.fetch = [&](auto...) {
    now_ += absl::Milliseconds(20);
    const MonotonicTime start = MonotonicTime::FromOrigin(absl::Hours(7));
    return group::SlotTimes{
        .slot = kSlot,
        .ballot = {1, kPeer},
        .proposed = start,
        .chosen = start + absl::Milliseconds(25),
        .votes = {{kPeer, start + absl::Milliseconds(2)}, {kSelf, start + absl::Milliseconds(25)}}};
  };
  EXPECT_EQ(Trace(),
            "received n1 0, forwarded n1 1, proposed n2 ~30, synced n2 ~32, synced n1 ~55, chosen "
            "n2 ~55, learned n1 65, applied n1 98, synced n3 no vote within 80ms");
}

}  // namespace
}  // namespace synod::api
