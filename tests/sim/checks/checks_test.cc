// Tests the simulator's checkers with small handwritten client histories and log records. Most of
// these inputs violate one rule. Labels such as W1 and A1 refer to the rules listed in witness.h
// and shadow_acceptor.h.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "tests/sim/checks/observer.h"
#include "tests/sim/checks/shadow_acceptor.h"
#include "tests/sim/checks/witness.h"
#include "tests/support/configuration_of.h"
#include "tests/support/model/reference_model.h"
#include "tests/support/time_points.h"

namespace synod::sim {
namespace {

using ::testing::IsEmpty;
using ::testing::StartsWith;

kv::PutRequest MakePut(std::string value) {
  kv::PutRequest put;
  put.key = "k";
  put.value = std::move(value);
  return put;
}

// Sets up a history of two sequential puts followed by a read. The Paxos log is the "witness": it
// gives the order of writes against which the history is checked.
class WitnessTest : public ::testing::Test {
 protected:
  WitnessTest() {
    for (uint64_t i = 1; i <= 2; ++i) {
      const paxos::CommandId id{NodeId(1), i};
      log_.push_back(paxos::Value::FromCommands({{id, "payload"}}));
      Operation& operation = history_.emplace_back();
      operation.node = NodeId(1);
      operation.send_time = AtSecond(10 * i);
      operation.completion_time = AtSecond(10 * i + 1);
      WriteOperation write;
      write.request = MakePut(std::to_string(i));
      write.command = id;
      write.reply = {Outcome::kOk, model_.Apply(write.request)};
      operation.body = write;
    }
    Operation& operation = history_.emplace_back();
    operation.node = NodeId(2);
    operation.send_time = AtSecond(30);
    operation.completion_time = AtSecond(31);
    operation.body = MakeReadAtRevision(model_.revision());
  }

  ReadOperation MakeReadAtRevision(kv::Revision revision) const {
    ReadOperation read;
    read.request.key = "k";
    read.reply = {Outcome::kOk, model_.RangeAt(read.request, revision), revision};
    return read;
  }
  WriteOperation& GetWrite(size_t index) { return std::get<WriteOperation>(history_[index].body); }

  std::string Check() const { return CheckHistory(log_, history_); }

  kv::ReferenceModel model_;
  std::vector<paxos::Value> log_;
  History history_;
};

TEST_F(WitnessTest, AcceptsLinearizableHistory) {
  EXPECT_THAT(Check(), IsEmpty());
}

TEST_F(WitnessTest, DetectsLostAcknowledgedWrite) {
  log_.pop_back();
  history_.pop_back();
  EXPECT_THAT(Check(), StartsWith("W1"));
}

TEST_F(WitnessTest, DetectsDuplicateWrite) {
  log_.push_back(log_.front());
  EXPECT_THAT(Check(), StartsWith("W1"));
}

TEST_F(WitnessTest, DetectsRetryAppliedTwice) {
  GetWrite(1).retries.push_back({NodeId(3), 1});
  EXPECT_THAT(Check(), IsEmpty()) << "the retry was not chosen";
  log_.push_back(paxos::Value::FromCommands({{GetWrite(1).retries[0], "payload"}}));
  EXPECT_THAT(Check(), StartsWith("W1"));
}

TEST_F(WitnessTest, DetectsRetryAppliedAgainInAnotherSession) {
  const auto encode_write = [this](int64_t secret) {
    return kv::EncodeCommand(GetWrite(1).request, {.session = kv::SessionWrite{.secret = secret}});
  };
  const auto append_retry = [&](int64_t secret) {
    const paxos::CommandId id{NodeId(3), log_.size()};
    GetWrite(1).retries.push_back(id);
    log_.push_back(paxos::Value::FromCommands({{id, encode_write(secret)}}));
  };
  const auto open_session = [this](int64_t secret) {
    const paxos::CommandId id{NodeId(2), log_.size()};
    log_.push_back(
        paxos::Value::FromCommands({{id, kv::EncodeCommand(kv::OpenSessionRequest{secret})}}));
  };
  log_.pop_back();
  open_session(1);
  append_retry(1);
  append_retry(1);
  append_retry(2);
  EXPECT_THAT(Check(), IsEmpty()) << "one retry is a duplicate, and the other has no session";
  open_session(2);
  append_retry(2);
  EXPECT_THAT(Check(), StartsWith("W1"));
}

TEST_F(WitnessTest, DetectsReadBelowMinRevision) {
  ReadOperation stale_read = MakeReadAtRevision(model_.revision() - 1);
  stale_read.request.serializable = true;
  history_[2].body = stale_read;
  EXPECT_THAT(Check(), IsEmpty()) << "no minimum revision was requested";
  stale_read.min_revision = model_.revision();
  history_[2].body = stale_read;
  EXPECT_THAT(Check(), StartsWith("W6"));
  history_[2].client = 1;
  EXPECT_THAT(Check(), IsEmpty()) << "this client has not observed any revision";
}

TEST_F(WitnessTest, DetectsWriteThatWasRejectedButApplied) {
  GetWrite(1).reply.outcome = Outcome::kRejected;
  EXPECT_THAT(Check(), StartsWith("W1"));
}

TEST_F(WitnessTest, DetectsWrongRevision) {
  ++GetWrite(1).reply.result.revision;
  EXPECT_THAT(Check(), StartsWith("W2"));
}

TEST_F(WitnessTest, DetectsStaleRead) {
  history_[2].body = MakeReadAtRevision(model_.revision() - 1);
  EXPECT_THAT(Check(), StartsWith("W3"));
}

TEST_F(WitnessTest, AllowsConcurrentReadToSeeEitherState) {
  history_[2].send_time = AtSecond(20) + absl::Milliseconds(500);
  EXPECT_THAT(Check(), IsEmpty());
  history_[2].body = MakeReadAtRevision(model_.revision() - 1);
  EXPECT_THAT(Check(), IsEmpty());
}

TEST_F(WitnessTest, AllowsSerializableReadToBeStaleButNotWrong) {
  ReadOperation read = MakeReadAtRevision(model_.revision() - 1);
  read.request.serializable = true;
  history_[2].body = read;
  EXPECT_THAT(Check(), IsEmpty());
  read.reply.revision = model_.revision();
  history_[2].body = read;
  EXPECT_THAT(Check(), StartsWith("W2"));
}

TEST_F(WitnessTest, DetectsRealTimeOrderViolation) {
  std::swap(history_[0].send_time, history_[1].send_time);
  std::swap(history_[0].completion_time, history_[1].completion_time);
  EXPECT_THAT(Check(), StartsWith("W3"));
}

// Adds a compaction at the second put's revision, between the second put and the read.
class CompactionTest : public WitnessTest {
 protected:
  CompactionTest() {
    const paxos::CommandId id{NodeId(1), 3};
    log_.push_back(paxos::Value::FromCommands({{id, "payload"}}));
    Operation& operation = history_.emplace_back();
    operation.node = NodeId(1);
    operation.send_time = AtSecond(25);
    operation.completion_time = AtSecond(26);
    WriteOperation write;
    write.request = kv::CompactRequest{model_.revision()};
    write.command = id;
    write.reply = {Outcome::kOk, model_.Apply(write.request)};
    operation.body = write;
  }

  // Changes the read to request the revision of the first put, then checks the history.
  std::string CheckRead(double send_time_seconds, kv::Error error) {
    const kv::Revision old_revision = model_.revision() - 1;
    ReadOperation read = MakeReadAtRevision(old_revision);
    read.request.revision = old_revision;
    read.reply.revision = model_.revision();
    read.reply.error = error;
    history_[2].send_time = AtSecond(send_time_seconds);
    history_[2].completion_time = AtSecond(send_time_seconds + 1);
    history_[2].body = read;
    return Check();
  }
};

TEST_F(CompactionTest, ReadOfOldRevisionMustFailAfterCompaction) {
  EXPECT_THAT(CheckRead(30, kv::Error::kCompacted), IsEmpty());
  EXPECT_THAT(CheckRead(30, kv::Error::kNone), StartsWith("W3"));
}

TEST_F(CompactionTest, ReadOfOldRevisionMustSucceedBeforeCompaction) {
  EXPECT_THAT(CheckRead(23, kv::Error::kNone), IsEmpty());
  EXPECT_THAT(CheckRead(23, kv::Error::kCompacted), StartsWith("W3"));
}

TEST_F(CompactionTest, ReadOfOldRevisionMustSucceedIfNeverCompacted) {
  log_.pop_back();
  history_.pop_back();
  EXPECT_THAT(CheckRead(30, kv::Error::kCompacted), StartsWith("W2"));
}

paxos::Ballot BallotForRound(uint64_t round) {
  return {round, NodeId(1)};
}

// Returns a shadow acceptor (the checker's model of a node's acceptor state) that is allowed to
// vote.
ShadowAcceptor NewVotingAcceptor() {
  ShadowAcceptor acceptor;
  acceptor.OnDurable(paxos::MayVoteRecord{});
  return acceptor;
}

TEST(ShadowAcceptorTest, DetectsPromiseRegression) {
  ShadowAcceptor acceptor = NewVotingAcceptor();
  EXPECT_THAT(acceptor.OnLogged(paxos::PromiseRecord{BallotForRound(2)}), IsEmpty());
  EXPECT_THAT(acceptor.OnLogged(paxos::PromiseRecord{BallotForRound(1)}), StartsWith("A1"));
  const paxos::AcceptedRecord stale_vote{Slot(1), BallotForRound(1), {}, Slot()};
  EXPECT_THAT(acceptor.OnLogged(stale_vote), StartsWith("A1"));
}

// The node logs a vote and is killed. After the restart, the node recovers a chosen value for that
// slot and then promises a higher ballot. After a second restart, the log is corrupt, and the node
// recovers the old vote instead of the chosen value. The checker must accept that vote but reject a
// vote that was never logged.
TEST(ShadowAcceptorTest, AcceptsRecoveredVoteOnlyIfItWasLogged) {
  ShadowAcceptor acceptor = NewVotingAcceptor();
  acceptor.OnLogged(paxos::AcceptedRecord{Slot(1), BallotForRound(1), {}, Slot()});
  paxos::RecoveredState recovered;
  recovered.may_vote = true;
  recovered.promised = BallotForRound(1);
  recovered.chosen = {{Slot(1), {}}};
  EXPECT_THAT(acceptor.OnRecovered(recovered, false), IsEmpty());
  acceptor.OnLogged(paxos::PromiseRecord{BallotForRound(2)});
  acceptor.OnDurable(paxos::PromiseRecord{BallotForRound(2)});
  recovered.promised = recovered.lost_through = BallotForRound(2);
  recovered.chosen.clear();
  recovered.accepted = {{Slot(1), BallotForRound(1), {}}};
  EXPECT_THAT(acceptor.OnRecovered(recovered, true), IsEmpty());
  recovered.accepted = {{Slot(2), BallotForRound(1), {}}};
  EXPECT_THAT(acceptor.OnRecovered(recovered, true), StartsWith("A4"));
}

TEST(ShadowAcceptorTest, CorruptLogMayLoseLearnedValuesIfNothingWasPromised) {
  paxos::RecoveredState recovered;
  recovered.may_vote = true;
  for (const bool log_damaged : {false, true}) {
    ShadowAcceptor acceptor = NewVotingAcceptor();
    acceptor.OnDurable(paxos::LearnedRecord{Slot(1), {}});
    EXPECT_EQ(acceptor.OnRecovered(recovered, log_damaged).empty(), log_damaged);
  }
}

TEST(ShadowAcceptorTest, DetectsResponseBeforeSync) {
  const ShadowAcceptor acceptor = NewVotingAcceptor();
  EXPECT_THAT(acceptor.OnSend(paxos::Promise{BallotForRound(1), Slot(), {}}), StartsWith("A2"));
  EXPECT_THAT(acceptor.OnSend(paxos::Prepare{BallotForRound(1), Slot()}), StartsWith("A2"));
  EXPECT_THAT(acceptor.OnSend(paxos::Accepted{BallotForRound(1), Slot(1)}), StartsWith("A2"));
}

TEST(ShadowAcceptorTest, DetectsOmittedAndLostVotes) {
  ShadowAcceptor acceptor = NewVotingAcceptor();
  acceptor.OnDurable(paxos::AcceptedRecord{Slot(1), BallotForRound(1), {}, Slot()});
  acceptor.OnDurable(paxos::PromiseRecord{BallotForRound(2)});
  EXPECT_THAT(acceptor.OnSend(paxos::Promise{BallotForRound(2), Slot(), {}}), StartsWith("A3"));
  paxos::RecoveredState recovered;
  recovered.promised = BallotForRound(2);
  EXPECT_THAT(acceptor.OnRecovered(recovered, false), StartsWith("A4"));
}

// Sets up a vote in slot 1 at ballot 1 and a promise for ballot 2. Each test then simulates
// recovery from a corrupt log.
class LostVoteTest : public ::testing::Test {
 protected:
  LostVoteTest() {
    acceptor_.OnDurable(paxos::AcceptedRecord{Slot(1), BallotForRound(1), {}, Slot()});
    acceptor_.OnDurable(paxos::PromiseRecord{BallotForRound(2)});
    recovered_.promised = BallotForRound(2);
    recovered_.may_vote = true;
  }

  ShadowAcceptor acceptor_ = NewVotingAcceptor();
  paxos::RecoveredState recovered_;
};

TEST_F(LostVoteTest, AcceptsLostVoteReportedWithBallotBound) {
  recovered_.lost_votes = {{Slot(1), BallotForRound(1)}};
  EXPECT_THAT(acceptor_.OnRecovered(recovered_, true), IsEmpty());
  const auto promise_reporting_lost_votes = [](Slot first, Slot last) {
    return paxos::Promise{
        BallotForRound(2), Slot(), {}, Slot(), {{first, last, BallotForRound(1)}}};
  };
  EXPECT_THAT(acceptor_.OnSend(promise_reporting_lost_votes(Slot(1), Slot(1))), IsEmpty());
  EXPECT_THAT(acceptor_.OnSend(promise_reporting_lost_votes(Slot(2), Slot(3))), StartsWith("A3"));
  EXPECT_THAT(acceptor_.OnSend(paxos::Promise{BallotForRound(2), Slot(), {}}), StartsWith("A3"));
}

TEST_F(LostVoteTest, RejectsReportIfBallotIsTooLowOrSlotIsWrong) {
  recovered_.lost_votes = {{Slot(1), paxos::Ballot()}, {Slot(2), BallotForRound(1)}};
  EXPECT_THAT(acceptor_.OnRecovered(recovered_, true), StartsWith("A4"));
}

TEST_F(LostVoteTest, PromisesMustReportLostVotesUntilLogIsRepaired) {
  recovered_.lost_through = BallotForRound(1);
  EXPECT_THAT(acceptor_.OnRecovered(recovered_, true), IsEmpty());
  const paxos::Promise empty_promise{BallotForRound(2), Slot(), {}};
  EXPECT_THAT(acceptor_.OnSend(empty_promise), StartsWith("A3"));
  acceptor_.OnDurable(paxos::RepairedRecord{});
  EXPECT_THAT(acceptor_.OnSend(empty_promise), IsEmpty());
}

TEST(ShadowAcceptorTest, DetectsUnauthorizedVote) {
  ShadowAcceptor acceptor;
  EXPECT_THAT(acceptor.OnSend(paxos::Promise{BallotForRound(1), Slot(), {}}), StartsWith("A5"));
  acceptor = NewVotingAcceptor();
  acceptor.OnWiped();
  EXPECT_THAT(acceptor.OnDurable(paxos::MayVoteRecord{}), StartsWith("A5"));
}

TEST(ObserverTest, TreatsQueuedConfigurationChangeAsPending) {
  World world(nullptr);
  Observer observer(world, 2, 2, /*window=*/4);
  observer.OnChangeRequested({NodeId(1), 1});
  EXPECT_FALSE(observer.IsMembershipSettled());
}

// A configuration change that is chosen in slot 2 stays pending until slot 1 is chosen as well,
// because the resulting configuration depends on all earlier slots.
TEST(ObserverTest, TreatsConfigurationChangeAsPendingUntilEarlierSlotsAreChosen) {
  World world(nullptr);
  Observer observer(world, 2, 2, /*window=*/4);
  EXPECT_TRUE(observer.IsMembershipSettled());
  const paxos::ConfigurationChange change{Slot(), testing::ConfigurationOf({NodeId(1)})};
  const paxos::Command command{{NodeId(1), 1}, change.Encode(), paxos::CommandKind::kConfiguration};
  observer.OnProposed(command);
  const auto vote = [&](uint64_t slot, const paxos::Value& value) {
    const paxos::AcceptedRecord record{Slot(slot), BallotForRound(1), value, Slot()};
    for (const uint64_t node : {1, 2}) observer.OnDurable(NodeId(node), {record});
  };
  vote(2, paxos::Value::FromCommands({command}));
  EXPECT_FALSE(observer.IsMembershipSettled());
  vote(1, paxos::Value());
  EXPECT_EQ(observer.latest_epoch().voters.size(), 1u);
  EXPECT_THAT(world.verdict.failure(), IsEmpty());
}

// After its disk has been wiped, a node still writes AcceptedRecords in order to learn the values,
// but these records are not votes. If the observer counted such a record toward a majority, it
// would conclude that the first value was chosen. It would then report a false conflict when the
// other nodes choose a different value.
TEST(ObserverTest, IgnoresVotesFromWipedNode) {
  World world(nullptr);
  Observer observer(world, 3, 3, /*window=*/4);
  const auto accept = [&](uint64_t node, uint64_t round, const paxos::Value& value) {
    const paxos::AcceptedRecord record{Slot(1), BallotForRound(round), value, Slot()};
    observer.OnDurable(NodeId(node), {record});
  };
  const paxos::Command command{{NodeId(1), 1}, "payload"};
  observer.OnProposed(command);
  accept(3, 1, paxos::Value::FromCommands({command}));
  observer.OnWiped(NodeId(1));
  accept(1, 1, paxos::Value::FromCommands({command}));
  for (const uint64_t node : {2, 3}) accept(node, 2, paxos::Value());
  EXPECT_THAT(world.verdict.failure(), IsEmpty());
}

}  // namespace
}  // namespace synod::sim
