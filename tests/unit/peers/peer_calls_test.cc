// Tests for calls between members: joining, snapshots, hashes and membership changes.
#include "services/peers/calls/peer_calls.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/peers/calls/join_call.h"
#include "synod/paxos/v1/peer.pb.h"
#include "tests/support/await.h"
#include "tests/unit/peers/peer_node.h"

namespace synod::peers {
namespace {

const auto kNeverCancelled = [] { return false; };
const cluster::MemberChange kAddMember = cluster::AddMember{{"http://new:1"}, false};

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

TEST(JoinCallTest, ResolvesNamesAndReportsConnectErrors) {
  PeerNode a(1);
  const Url hostname_url{"http", {"localhost", a.transport().port()}};
  EXPECT_TRUE(RequestJoin(hostname_url, nullptr, {"http://known:1"}, kPeerTestTimeout).ok());
  EXPECT_EQ(RequestJoin(kUnreachableUrl, nullptr, {"http://known:1"}, kPeerTestTimeout).status(),
            absl::UnavailableError("Connection refused"));
}

// Every call must work on a connection that the caller dialed (true) and on one that it accepted.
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

INSTANTIATE_TEST_SUITE_P(, PeerCallsTest, ::testing::Bool(),
                         [](const auto& dials) { return dials.param ? "Dialed" : "Accepted"; });

TEST_P(PeerCallsTest, SendsSnapshotFromAnyPosition) {
  std::string files;
  const auto fetch = [&](group::SnapshotPosition start_position) {
    files.clear();
    bool descriptor_received = false;
    return FetchSnapshot(callee(), {Slot(3), start_position},
                         {[&](absl::string_view descriptor) {
                            EXPECT_EQ(descriptor, "three files");
                            EXPECT_FALSE(std::exchange(descriptor_received, true));
                            return absl::OkStatus();
                          },
                          [&](uint32_t file, uint64_t offset, absl::string_view data) {
                            EXPECT_TRUE(descriptor_received);
                            EXPECT_EQ(kSnapshotFiles[file].substr(offset, data.size()), data);
                            absl::StrAppend(&files, data);
                            return absl::OkStatus();
                          }},
                         kNeverCancelled);
  };
  ASSERT_TRUE(fetch({}).ok());
  EXPECT_EQ(files, "abcdefghij");
  ASSERT_TRUE(fetch({5, 0, 4}).ok());
  EXPECT_EQ(files, "efghij");
  ASSERT_TRUE(fetch({5, 2, 4}).ok());
  EXPECT_EQ(files, "");
  EXPECT_TRUE(absl::IsNotFound(fetch({6, 0, 0})));
  EXPECT_TRUE(absl::IsOutOfRange(fetch({5, 0, 7})));
}

TEST_P(PeerCallsTest, StalledSnapshotReceiverThrottlesSenderButNotHeartbeats) {
  const auto snapshot = std::make_shared<const HugeSnapshot>();
  PeerNode sender(3, [&](PeerTransportOptions& options) {
    options.open_snapshot = [&](Slot, uint64_t) { return snapshot; };
  });
  ASSERT_NO_FATAL_FAILURE(Connect(sender));
  const auto stall = [&](uint32_t, uint64_t, absl::string_view) {
    for (size_t round = 1; round <= 100; ++round) {
      sender.transport().Send({Heartbeat(sender.id(), caller_.id(), round)});
      EXPECT_TRUE(caller_.AwaitReceived(round));
    }
    EXPECT_LE(snapshot->reads.load(), 4);
    return absl::ResourceExhaustedError("the disk is full");
  };
  const absl::Status status =
      FetchSnapshot(caller_.callee(sender), {Slot(3), {}},
                    {[](absl::string_view) { return absl::OkStatus(); }, stall}, kNeverCancelled);
  EXPECT_TRUE(absl::IsResourceExhausted(status)) << status;
  EXPECT_TRUE(testing::Await(kPeerTestTimeout, [&] { return snapshot.use_count() == 1; }))
      << "the sender still holds the snapshot";
}

TEST_P(PeerCallsTest, HashesStore) {
  const auto hash = FetchHash(callee(), kStoreHash.revision, kPeerTestTimeout, kNeverCancelled);
  ASSERT_TRUE(hash.ok()) << hash.status();
  EXPECT_EQ(hash->hash, kStoreHash.hash);
  EXPECT_EQ(hash->compact_revision, kStoreHash.compact_revision);
  EXPECT_EQ(hash->revision, kStoreHash.revision);
  EXPECT_TRUE(
      absl::IsOutOfRange(FetchHash(callee(), 9, kPeerTestTimeout, kNeverCancelled).status()));
}

TEST_P(PeerCallsTest, RejectsHashFormatMismatch) {
  paxos::v1::Request request;
  request.mutable_hash_store()->set_revision(kStoreHash.revision);
  request.mutable_hash_store()->set_form(kv::kHashVersion + 1);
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
  EXPECT_TRUE(callee_.AwaitHashCancelled());
}

TEST_P(PeerCallsTest, OnlyLeaderAcceptsMembershipChange) {
  EXPECT_TRUE(absl::IsFailedPrecondition(
      ForwardMemberChange(callee(), kAddMember, kPeerTestTimeout, kNeverCancelled).status()));
  callee_.BecomeLeader();
  const auto outcome = ForwardMemberChange(callee(), kAddMember, kPeerTestTimeout, kNeverCancelled);
  ASSERT_TRUE(outcome.ok()) << outcome.status();
  EXPECT_EQ(outcome->added_id, NodeId(9));
  ASSERT_EQ(outcome->members.size(), 1u);
  EXPECT_EQ(outcome->members[0].peer_urls, std::vector<std::string>{"http://new:1"});
  EXPECT_TRUE(outcome->members[0].non_voting);
  EXPECT_EQ(callee_.change_timeout(), kPeerTestTimeout);
}

TEST_P(PeerCallsTest, LeaderValidatesUrlsOfForwardedChange) {
  callee_.BecomeLeader();
  EXPECT_TRUE(absl::IsInvalidArgument(ForwardMemberChange(callee(), cluster::AddMember{{}, false},
                                                          kPeerTestTimeout, kNeverCancelled)
                                          .status()));
}

TEST_P(PeerCallsTest, UnsentChangeFailsWithFailedPrecondition) {
  const Callee unknown_callee{&caller_.transport(), NodeId(7)};
  EXPECT_TRUE(absl::IsFailedPrecondition(
      ForwardMemberChange(unknown_callee, kAddMember, kPeerTestTimeout, kNeverCancelled).status()));
}

// Shutdown must not wait for an unresponsive leader.
TEST_P(PeerCallsTest, CancelsMembershipChange) {
  callee_.BecomeLeader();
  callee_.HoldChanges();
  int polls = 0;
  const auto outcome =
      ForwardMemberChange(callee(), kAddMember, absl::Hours(1), [&] { return ++polls == 2; });
  EXPECT_TRUE(absl::IsCancelled(outcome.status())) << outcome.status();
}

TEST_P(PeerCallsTest, RemovedMemberReceivesRemovalResponse) {
  callee_.BecomeLeader();
  callee_.HoldChanges();
  auto outcome = std::async(std::launch::async, [&] {
    return ForwardMemberChange(callee(), cluster::RemoveMember{caller_.id()}, kPeerTestTimeout,
                               kNeverCancelled);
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
