// Tests the RPCs between members: joining the cluster, fetching a snapshot, fetching a store hash
// and changing the membership.
#include "services/replication/peers/peer_calls.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <memory>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/replication/peers/join_call.h"
#include "synod/paxos/v1/peer.pb.h"
#include "tests/support/await.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

const auto kNeverCanceled = [] { return false; };
const cluster::MemberChange kAddMember = cluster::AddMember{{"http://new:1"}, false};

// Reads a snapshot stream with blocking calls.
class BlockingSnapshotReader {
 public:
  BlockingSnapshotReader(Callee sender, group::SnapshotPosition start_position)
      : stream_(OpenSnapshotStream(sender, {Slot(3), start_position},
                                   [ready = ready_] { ready->store(true); })) {}

  // Returns the next message. If none arrives in time, returns a SnapshotEnd with a
  // DeadlineExceeded status.
  cluster::SnapshotMessage Next() {
    do {
      if (auto message = stream_->Poll()) return *std::move(message);
    } while (testing::Await(kPeerTestTimeout, [this] { return ready_->exchange(false); }));
    return cluster::SnapshotEnd{absl::DeadlineExceededError("the stream did not become ready")};
  }

 private:
  const std::shared_ptr<std::atomic<bool>> ready_ = std::make_shared<std::atomic<bool>>(false);
  const std::unique_ptr<cluster::SnapshotStream> stream_;
};

TEST(JoinCallTest, ReturnsIdsOfKnownMember) {
  PeerNode a(1);
  const auto join_result = RequestJoin(a.url(), nullptr, {"http://known:1"}, kPeerTestTimeout);
  ASSERT_TRUE(join_result.ok()) << join_result.status();
  EXPECT_EQ(join_result->cluster, kCluster);
  EXPECT_EQ(join_result->member, NodeId(77));
  EXPECT_EQ(join_result->configuration_version, 5u);
  ASSERT_EQ(join_result->members.size(), 1u);
  EXPECT_EQ(join_result->members[0].peer_urls, std::vector<std::string>{"http://a:1"});
  EXPECT_TRUE(absl::IsNotFound(
      RequestJoin(a.url(), nullptr, {"http://other:1"}, kPeerTestTimeout).status()));
}

TEST(JoinCallTest, ResolvesHostnamesAndReportsConnectionErrors) {
  PeerNode a(1);
  const Url hostname_url{"http", {"localhost", a.transport().port()}};
  EXPECT_TRUE(RequestJoin(hostname_url, nullptr, {"http://known:1"}, kPeerTestTimeout).ok());
  EXPECT_EQ(RequestJoin(kUnreachableUrl, nullptr, {"http://known:1"}, kPeerTestTimeout).status(),
            absl::UnavailableError("Connection refused"));
}

// Every call must work regardless of which side opened the connection. The test parameter is true
// if the caller opened the connection, and false if the callee did.
class PeerCallsTest : public ::testing::TestWithParam<bool> {
 protected:
  void SetUp() override { Connect(callee_); }
  void Connect(PeerNode& callee) {
    ASSERT_TRUE(GetParam() ? ConnectOneWay(caller_, callee) : ConnectOneWay(callee, caller_));
  }
  Callee callee() { return caller_.callee(callee_); }

  PeerNode caller_{1};
  PeerNode callee_{2};
};

INSTANTIATE_TEST_SUITE_P(, PeerCallsTest, ::testing::Bool(), [](const auto& caller_dials) {
  return caller_dials.param ? "Dialed" : "Accepted";
});

TEST_P(PeerCallsTest, SendsSnapshotFromAnyPosition) {
  std::string received_data;
  const auto fetch = [&](group::SnapshotPosition start_position) {
    received_data.clear();
    BlockingSnapshotReader reader(callee(), start_position);
    bool descriptor_received = false;
    while (true) {
      const cluster::SnapshotMessage message = reader.Next();
      if (const auto* begin = std::get_if<cluster::SnapshotBegin>(&message)) {
        EXPECT_EQ(begin->descriptor, "three files");
        EXPECT_FALSE(std::exchange(descriptor_received, true));
      } else if (const auto* chunk = std::get_if<cluster::SnapshotChunk>(&message)) {
        EXPECT_TRUE(descriptor_received);
        EXPECT_EQ(kSnapshotFiles[chunk->file].substr(chunk->offset, chunk->data.size()),
                  chunk->data);
        absl::StrAppend(&received_data, chunk->data);
      } else {
        return std::get<cluster::SnapshotEnd>(message).status;
      }
    }
  };
  ASSERT_TRUE(fetch({}).ok());
  EXPECT_EQ(received_data, "abcdefghij");
  ASSERT_TRUE(fetch({5, 0, 4}).ok());  // {snapshot ID, file, offset}
  EXPECT_EQ(received_data, "efghij");
  ASSERT_TRUE(fetch({5, 2, 4}).ok());
  EXPECT_EQ(received_data, "");
  EXPECT_TRUE(absl::IsNotFound(fetch({6, 0, 0})));
  EXPECT_TRUE(absl::IsOutOfRange(fetch({5, 0, 7})));
}

TEST_P(PeerCallsTest, StalledSnapshotReceiverThrottlesSenderButNotHeartbeats) {
  const auto snapshot = std::make_shared<const HugeSnapshot>();
  PeerNode sender(3, [&](PeerTransportOptions& options) {
    options.open_snapshot = [&](Slot, uint64_t) { return snapshot; };
  });
  ASSERT_NO_FATAL_FAILURE(Connect(sender));
  {
    BlockingSnapshotReader reader(caller_.callee(sender), {});
    ASSERT_TRUE(std::holds_alternative<cluster::SnapshotBegin>(reader.Next()));
    ASSERT_TRUE(testing::Await(kPeerTestTimeout, [&] { return snapshot->read_count.load() > 0; }));
    for (size_t round = 1; round <= 100; ++round) {
      sender.transport().Send({Heartbeat(sender.id(), caller_.id(), round)});
      EXPECT_TRUE(caller_.AwaitReceived(round));
    }
    EXPECT_LE(snapshot->read_count.load(), 4);
    EXPECT_TRUE(std::holds_alternative<cluster::SnapshotChunk>(reader.Next()));
  }
  EXPECT_TRUE(testing::Await(kPeerTestTimeout, [&] { return snapshot.use_count() == 1; }))
      << "the sender still holds the snapshot";
}

TEST_P(PeerCallsTest, FetchesStoreHash) {
  const auto hash = FetchHash(callee(), kStoreHash.revision, kPeerTestTimeout, kNeverCanceled);
  ASSERT_TRUE(hash.ok()) << hash.status();
  EXPECT_EQ(hash->hash, kStoreHash.hash);
  EXPECT_EQ(hash->compact_revision, kStoreHash.compact_revision);
  EXPECT_EQ(hash->revision, kStoreHash.revision);
  EXPECT_TRUE(
      absl::IsOutOfRange(FetchHash(callee(), 9, kPeerTestTimeout, kNeverCanceled).status()));
}

TEST_P(PeerCallsTest, RejectsHashVersionMismatch) {
  paxos::v1::Request request;
  request.mutable_hash_store()->set_revision(kStoreHash.revision);
  request.mutable_hash_store()->set_hash_version(kv::kHashVersion + 1);
  const auto result = std::make_shared<std::promise<absl::Status>>();
  caller_.transport().Call(callee_.id(), request, [result](const auto& response) {
    result->set_value(response.status());
  });
  const absl::Status status = result->get_future().get();
  EXPECT_TRUE(absl::IsFailedPrecondition(status));
  EXPECT_TRUE(absl::StrContains(status.message(), "run the same release"));
}

TEST_P(PeerCallsTest, CancellationStopsHashing) {
  const auto hash =
      FetchHash(callee(), 11, kPeerTestTimeout, [&] { return callee_.AwaitHashing(); });
  EXPECT_TRUE(absl::IsCancelled(hash.status())) << hash.status();
  EXPECT_TRUE(callee_.AwaitHashCanceled());
}

TEST_P(PeerCallsTest, OnlyLeaderAcceptsMembershipChange) {
  EXPECT_TRUE(absl::IsFailedPrecondition(
      ForwardMemberChange(callee(), kAddMember, kPeerTestTimeout, kNeverCanceled).status()));
  callee_.BecomeLeader();
  const auto outcome = ForwardMemberChange(callee(), kAddMember, kPeerTestTimeout, kNeverCanceled);
  ASSERT_TRUE(outcome.ok()) << outcome.status();
  EXPECT_EQ(outcome->added_id, NodeId(9));
  ASSERT_EQ(outcome->members.size(), 1u);
  EXPECT_EQ(outcome->members[0].peer_urls, std::vector<std::string>{"http://new:1"});
  EXPECT_TRUE(outcome->members[0].non_voting);
  EXPECT_EQ(callee_.change_timeout(), kPeerTestTimeout);
}

TEST_P(PeerCallsTest, LeaderValidatesUrlsOfForwardedChange) {
  callee_.BecomeLeader();
  EXPECT_TRUE(absl::IsInvalidArgument(
      ForwardMemberChange(callee(), cluster::AddMember{{}, false}, kPeerTestTimeout, kNeverCanceled)
          .status()));
}

TEST_P(PeerCallsTest, ChangeThatCannotBeSentReturnsFailedPrecondition) {
  const Callee unknown_callee{&caller_.transport(), NodeId(7)};
  EXPECT_TRUE(absl::IsFailedPrecondition(
      ForwardMemberChange(unknown_callee, kAddMember, kPeerTestTimeout, kNeverCanceled).status()));
}

// Shutdown must not wait for an unresponsive leader.
TEST_P(PeerCallsTest, CancelsMembershipChange) {
  callee_.BecomeLeader();
  callee_.HoldChanges();
  int poll_count = 0;
  const auto outcome =
      ForwardMemberChange(callee(), kAddMember, absl::Hours(1), [&] { return ++poll_count == 2; });
  EXPECT_TRUE(absl::IsCancelled(outcome.status())) << outcome.status();
}

TEST_P(PeerCallsTest, MemberReceivesResponseToItsOwnRemoval) {
  callee_.BecomeLeader();
  callee_.HoldChanges();
  auto outcome = std::async(std::launch::async, [&] {
    return ForwardMemberChange(callee(), cluster::RemoveMember{caller_.id()}, kPeerTestTimeout,
                               kNeverCanceled);
  });
  const cluster::MemberChangeCallback respond = callee_.TakeHeldChange();
  ASSERT_TRUE(respond);
  callee_.transport().SetPeers({}, 2);
  respond({});
  EXPECT_TRUE(outcome.get().ok());
  EXPECT_TRUE(
      testing::Await(kPeerTestTimeout, [&] { return !caller_.link_status(callee_.id()).ok(); }));
}

}  // namespace
}  // namespace synod::peers
