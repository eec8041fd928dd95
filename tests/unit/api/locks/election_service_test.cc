// Tests the v3electionpb.Election service through a gRPC client. Errors are compared as strings of
// the form "CODE message", where CODE is the numeric gRPC status code. The base fixture is in
// api/support/candidates_fixture.h.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "etcd/election.grpc.pb.h"
#include "tests/unit/api/support/candidates_fixture.h"

namespace synod::api {
namespace {

class ElectionServiceTest : public CandidatesTest {
 protected:
  using PendingCampaign = AsyncCall<v3electionpb::CampaignResponse>;

  std::unique_ptr<PendingCampaign> Campaign(int64_t lease, const std::string& value) {
    return std::make_unique<PendingCampaign>([=, this](auto* context, auto* response) {
      v3electionpb::CampaignRequest request;
      request.set_name("e");
      request.set_lease(lease);
      request.set_value(value);
      return election->Campaign(context, request, response);
    });
  }
  // Runs a campaign that is expected to win immediately.
  v3electionpb::LeaderKey WinElection(int64_t lease, const std::string& value) {
    const auto campaign = Campaign(lease, value);
    EXPECT_EQ(campaign->Wait(), "OK");
    return campaign->response().leader();
  }
  std::string Proclaim(const v3electionpb::LeaderKey& leader, const std::string& value) {
    Context context;
    v3electionpb::ProclaimRequest request;
    *request.mutable_leader() = leader;
    request.set_value(value);
    v3electionpb::ProclaimResponse response;
    return Text(election->Proclaim(&context, request, &response));
  }
  std::string Resign(const v3electionpb::LeaderKey& leader) {
    Context context;
    v3electionpb::ResignRequest request;
    *request.mutable_leader() = leader;
    v3electionpb::ResignResponse response;
    return Text(election->Resign(&context, request, &response));
  }
  // Returns the value that the current leader has proclaimed, or the error if the call fails.
  std::string Leader() {
    Context context;
    v3electionpb::LeaderResponse response;
    const grpc::Status status = election->Leader(&context, MakeLeaderRequest(), &response);
    return status.ok() ? response.kv().value() : Text(status);
  }
  static v3electionpb::LeaderRequest MakeLeaderRequest() {
    v3electionpb::LeaderRequest request;
    request.set_name("e");
    return request;
  }

  struct Observer {
    explicit Observer(v3electionpb::Election::Stub& stub)
        : stream(stub.Observe(&context, MakeLeaderRequest())) {}

    // Returns the next response as "KEY VALUE @REVISION", or the final status of the stream.
    std::string Read() {
      v3electionpb::LeaderResponse response;
      if (!stream->Read(&response)) return Text(stream->Finish());
      return absl::StrCat(response.kv().key(), " ", response.kv().value(), " @",
                          response.header().revision());
    }

    Context context;
    std::unique_ptr<grpc::ClientReader<v3electionpb::LeaderResponse>> stream;
  };

  std::unique_ptr<v3electionpb::Election::Stub> election =
      v3electionpb::Election::NewStub(harness.channel);
};

TEST_F(ElectionServiceTest, CampaignProclaimAndResign) {
  EXPECT_EQ(Leader(), "2 election: no leader");
  const v3electionpb::LeaderKey leader = WinElection(1, "one");
  EXPECT_EQ(leader.name(), "e");
  EXPECT_EQ(leader.key(), "e/1");
  EXPECT_EQ(leader.rev(), 2);
  EXPECT_EQ(leader.lease(), 1);
  EXPECT_EQ(Leader(), "one");
  EXPECT_EQ(Proclaim(leader, "two"), "OK");
  EXPECT_EQ(Leader(), "two");
  EXPECT_EQ(Resign(leader), "OK");
  EXPECT_EQ(Leader(), "2 election: no leader");
  EXPECT_EQ(Proclaim(leader, "three"), "2 election: not leader");
  EXPECT_EQ(Resign(leader), "OK");
}

TEST_F(ElectionServiceTest, IgnoresStaleLeaderKeyAfterReelection) {
  const v3electionpb::LeaderKey stale_key = WinElection(1, "one");
  Resign(stale_key);
  WinElection(1, "two");
  EXPECT_EQ(Proclaim(stale_key, "three"), "2 election: not leader");
  EXPECT_EQ(Resign(stale_key), "OK");
  EXPECT_EQ(Leader(), "two");
}

TEST_F(ElectionServiceTest, RepeatedCampaignUpdatesValue) {
  const v3electionpb::LeaderKey first = WinElection(1, "one");
  EXPECT_EQ(WinElection(1, "two").rev(), first.rev());
  EXPECT_EQ(Leader(), "two");
}

TEST_F(ElectionServiceTest, RejectsInvalidRequests) {
  Context context;
  v3electionpb::ProclaimResponse response;
  EXPECT_EQ(Text(election->Proclaim(&context, v3electionpb::ProclaimRequest(), &response)),
            "2 \"leader\" field must be provided");
  EXPECT_EQ(Proclaim(v3electionpb::LeaderKey(), ""), "2 etcdserver: key is not provided");
  EXPECT_EQ(Resign(v3electionpb::LeaderKey()), "2 etcdserver: key is not provided");
  EXPECT_EQ(Campaign(9, "")->Wait(), "2 etcdserver: requested lease not found");
}

TEST_F(ElectionServiceTest, CandidateWithRevokedLeaseCannotWin) {
  WinElection(1, "one");
  const auto waiting_campaign = Campaign(2, "two");
  ASSERT_TRUE(AwaitKey("e/2"));
  Revoke(2);
  EXPECT_EQ(waiting_campaign->Wait(), "2 election: not leader");
  EXPECT_EQ(Leader(), "one");
}

TEST_F(ElectionServiceTest, CancelingCampaignDeletesItsKey) {
  WinElection(1, "one");
  const auto waiting_campaign = Campaign(2, "two");
  ASSERT_TRUE(AwaitKey("e/2"));
  waiting_campaign->Cancel();
  EXPECT_TRUE(AwaitKey("e/2", false));
}

TEST_F(ElectionServiceTest, ObserversSeeEveryLeaderChangeAndProclaimedValue) {
  Observer early_observer(*election);
  v3electionpb::LeaderKey leader = WinElection(1, "one");
  EXPECT_EQ(early_observer.Read(), "e/1 one @2");
  Proclaim(leader, "two");
  Proclaim(leader, "three");
  EXPECT_EQ(early_observer.Read(), "e/1 two @3");
  EXPECT_EQ(early_observer.Read(), "e/1 three @4");
  Observer late_observer(*election);
  EXPECT_EQ(late_observer.Read(), "e/1 three @4");
  const auto next_campaign = Campaign(2, "four");
  ASSERT_TRUE(AwaitKey("e/2"));
  Resign(leader);
  EXPECT_EQ(next_campaign->Wait(), "OK");
  EXPECT_EQ(early_observer.Read(), "e/2 four @6");
  EXPECT_EQ(late_observer.Read(), "e/2 four @6");
  harness.server->Shutdown(absl::Hours(1));
  EXPECT_EQ(early_observer.Read(), "14 etcdserver: server stopped");
}

// A slow observer must receive every update, even though the server does not buffer unread updates.
TEST_F(ElectionServiceTest, SlowObserverMissesNoUpdates) {
  constexpr int kUpdateCount = 200;
  Observer observer(*election);
  WinElection(1, "one");
  // A stream starts at the value that is current when the server receives it.
  ASSERT_EQ(observer.Read(), "e/1 one @2");
  const std::string filler(90'000, 'x');
  for (int i = 0; i < kUpdateCount; ++i) {
    harness.node.Apply(kv::PutRequest{.key = "e/1", .value = absl::StrCat(i, filler), .lease = 1});
  }
  for (int i = 0; i < kUpdateCount; ++i) {
    ASSERT_EQ(observer.Read(), absl::StrCat("e/1 ", i, filler, " @", 3 + i));
  }
}

}  // namespace
}  // namespace synod::api
