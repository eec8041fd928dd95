// Tests the membership RPCs and MoveLeader through a gRPC client. Error messages must match etcd's
// byte for byte.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "etcd/cluster.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "tests/unit/api/support/node_with_server.h"

namespace synod::api {
namespace {

using ::testing::ElementsAre;

class MemberServiceTest : public ::testing::Test {
 protected:
  MemberServiceTest()
      : cluster_(etcdserverpb::Cluster::NewStub(harness_.channel)),
        maintenance_(etcdserverpb::Maintenance::NewStub(harness_.channel)) {}

  grpc::Status Add(const std::vector<std::string>& urls, bool non_voting,
                   etcdserverpb::MemberAddResponse* response) {
    Context context;
    etcdserverpb::MemberAddRequest request;
    request.mutable_peerurls()->Assign(urls.begin(), urls.end());
    request.set_islearner(non_voting);
    return cluster_->MemberAdd(&context, request, response);
  }

  grpc::Status Promote(uint64_t id) {
    Context context;
    etcdserverpb::MemberPromoteRequest request;
    request.set_id(id);
    etcdserverpb::MemberPromoteResponse response;
    return cluster_->MemberPromote(&context, request, &response);
  }

  grpc::Status MoveLeader(uint64_t id) {
    Context context;
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(id);
    etcdserverpb::MoveLeaderResponse response;
    return maintenance_->MoveLeader(&context, request, &response);
  }

  NodeWithServer harness_;
  std::unique_ptr<etcdserverpb::Cluster::Stub> cluster_;
  std::unique_ptr<etcdserverpb::Maintenance::Stub> maintenance_;
};

TEST_F(MemberServiceTest, AddReturnsNewMemberAndMemberList) {
  harness_.node.SetMemberOutcome(
      {group::Failure::kNone,
       cluster::MemberRejection::kNone,
       NodeId(0xa3),
       {{NodeId(0xa1), "n1", {"http://n1:2380"}, {"http://n1:2379"}, false},
        {NodeId(0xa3), "", {"http://n3:2380", "http://n3:2381"}, {}, true}}});
  etcdserverpb::MemberAddResponse response;
  const grpc::Status status =
      Add({"http://n3:2381", "http://n3:2380", "http://n3:2381"}, true, &response);
  ASSERT_TRUE(status.ok()) << status.error_message();

  const auto change = std::get<cluster::AddMember>(harness_.node.last_member_change());
  EXPECT_THAT(change.peer_urls, ElementsAre("http://n3:2380", "http://n3:2381"));
  EXPECT_TRUE(change.non_voting);
  EXPECT_EQ(response.header().cluster_id(), 0xc1u);
  EXPECT_EQ(response.member().id(), 0xa3u);
  EXPECT_TRUE(response.member().islearner());
  EXPECT_THAT(response.member().peerurls(), ElementsAre("http://n3:2380", "http://n3:2381"));
  ASSERT_EQ(response.members_size(), 2);
  EXPECT_EQ(response.members(0).name(), "n1");
}

TEST_F(MemberServiceTest, RemoveAndUpdatePassArgumentsToBackend) {
  {
    Context context;
    etcdserverpb::MemberRemoveRequest request;
    request.set_id(0xa2);
    etcdserverpb::MemberRemoveResponse response;
    ASSERT_TRUE(cluster_->MemberRemove(&context, request, &response).ok());
    EXPECT_EQ(std::get<cluster::RemoveMember>(harness_.node.last_member_change()).id, NodeId(0xa2));
  }
  Context context;
  etcdserverpb::MemberUpdateRequest request;
  request.set_id(0xa2);
  request.add_peerurls("http://elsewhere:2380");
  etcdserverpb::MemberUpdateResponse response;
  ASSERT_TRUE(cluster_->MemberUpdate(&context, request, &response).ok());
  const auto change = std::get<cluster::UpdateMember>(harness_.node.last_member_change());
  EXPECT_EQ(change.id, NodeId(0xa2));
  EXPECT_THAT(change.peer_urls, ElementsAre("http://elsewhere:2380"));
}

TEST_F(MemberServiceTest, AddAndUpdateAcceptHttpsPeerUrls) {
  etcdserverpb::MemberAddResponse add_response;
  ASSERT_TRUE(Add({"https://n3:2380"}, false, &add_response).ok());
  EXPECT_THAT(std::get<cluster::AddMember>(harness_.node.last_member_change()).peer_urls,
              ElementsAre("https://n3:2380"));

  Context context;
  etcdserverpb::MemberUpdateRequest request;
  request.set_id(0xa2);
  request.add_peerurls("https://elsewhere:2380");
  etcdserverpb::MemberUpdateResponse update_response;
  ASSERT_TRUE(cluster_->MemberUpdate(&context, request, &update_response).ok());
  EXPECT_THAT(std::get<cluster::UpdateMember>(harness_.node.last_member_change()).peer_urls,
              ElementsAre("https://elsewhere:2380"));
}

TEST_F(MemberServiceTest, RejectsInvalidPeerUrls) {
  for (const std::vector<std::string>& urls : std::vector<std::vector<std::string>>{
           {}, {""}, {"n3:2380"}, {"ftp://n3:2380"}, {"http://n3"}, {"http://n3:0"}}) {
    etcdserverpb::MemberAddResponse response;
    const grpc::Status status = Add(urls, false, &response);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::INVALID_ARGUMENT);
    EXPECT_EQ(status.error_message(), "etcdserver: given member URLs are invalid");
  }
}

TEST_F(MemberServiceTest, MapsRejectionsToEtcdErrors) {
  const struct {
    cluster::MemberRejection rejection;
    grpc::StatusCode code;
    const char* message;
  } cases[] = {
      {cluster::MemberRejection::kNotFound, grpc::StatusCode::NOT_FOUND,
       "etcdserver: member not found"},
      {cluster::MemberRejection::kPeerUrlExists, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: Peer URLs already exists"},
      {cluster::MemberRejection::kIsVoter, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: can only promote a learner member"},
      {cluster::MemberRejection::kNotReady, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: can only promote a learner member which is in sync with leader"},
      {cluster::MemberRejection::kTooManyNonVoting, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: too many learner members in cluster"},
      {cluster::MemberRejection::kNotEnoughStarted, grpc::StatusCode::UNKNOWN,
       "etcdserver: re-configuration failed due to not enough started members"},
      {cluster::MemberRejection::kUnhealthy, grpc::StatusCode::UNAVAILABLE,
       "etcdserver: unhealthy cluster"},
  };
  for (const auto& expected : cases) {
    harness_.node.SetMemberOutcome({group::Failure::kNone, expected.rejection, {}, {}});
    const grpc::Status status = Promote(0xa2);
    EXPECT_EQ(status.error_code(), expected.code) << expected.message;
    EXPECT_EQ(status.error_message(), expected.message);
  }
}

TEST_F(MemberServiceTest, ReportsUnavailableWhenThereIsNoLeader) {
  harness_.node.SetMemberOutcome(
      {group::Failure::kNoLeader, cluster::MemberRejection::kNone, {}, {}});
  const grpc::Status status = Promote(0xa2);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
  EXPECT_EQ(status.error_message(), "etcdserver: no leader");
}

TEST_F(MemberServiceTest, MapsMoveLeaderOutcomesToEtcdErrors) {
  EXPECT_TRUE(MoveLeader(0xa2).ok());
  EXPECT_EQ(harness_.node.last_transferee(), NodeId(0xa2));

  const struct {
    cluster::TransferOutcome outcome;
    grpc::StatusCode code;
    const char* message;
  } cases[] = {
      {cluster::TransferOutcome::kNotLeader, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: not leader"},
      {cluster::TransferOutcome::kBadTransferee, grpc::StatusCode::FAILED_PRECONDITION,
       "etcdserver: bad leader transferee"},
      {cluster::TransferOutcome::kTimeout, grpc::StatusCode::UNAVAILABLE,
       "etcdserver: request timed out"},
  };
  for (const auto& expected : cases) {
    harness_.node.SetTransferOutcome(expected.outcome);
    const grpc::Status status = MoveLeader(0xa2);
    EXPECT_EQ(status.error_code(), expected.code) << expected.message;
    EXPECT_EQ(status.error_message(), expected.message);
  }
}

}  // namespace
}  // namespace synod::api
