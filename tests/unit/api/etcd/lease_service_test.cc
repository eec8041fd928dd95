// Tests the etcdserverpb.Lease service through a gRPC client. Errors are compared as strings of the
// form "CODE message", where CODE is the numeric gRPC status code.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "etcd/lease.grpc.pb.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using ::testing::ElementsAre;

class LeaseServiceTest : public ::testing::Test {
 protected:
  grpc::Status Grant(int64_t id, int64_t ttl, pb::LeaseGrantResponse* response) {
    Context context;
    pb::LeaseGrantRequest request;
    request.set_id(id);
    request.set_ttl(ttl);
    return lease->LeaseGrant(&context, request, response);
  }
  std::string Grant(int64_t id, int64_t ttl) {
    pb::LeaseGrantResponse response;
    return Text(Grant(id, ttl, &response));
  }
  std::string Revoke(int64_t id, pb::LeaseRevokeResponse* response) {
    Context context;
    pb::LeaseRevokeRequest request;
    request.set_id(id);
    return Text(lease->LeaseRevoke(&context, request, response));
  }
  std::string Revoke(int64_t id) {
    pb::LeaseRevokeResponse response;
    return Revoke(id, &response);
  }
  pb::LeaseTimeToLiveResponse TimeToLive(int64_t id, bool keys) {
    Context context;
    pb::LeaseTimeToLiveRequest request;
    request.set_id(id);
    request.set_keys(keys);
    pb::LeaseTimeToLiveResponse response;
    EXPECT_EQ(Text(lease->LeaseTimeToLive(&context, request, &response)), "OK");
    return response;
  }
  std::string Put(const std::string& key, int64_t lease_id) {
    Context context;
    pb::PutRequest request;
    request.set_key(key);
    request.set_lease(lease_id);
    pb::PutResponse response;
    return Text(pb::KV::NewStub(harness.channel)->Put(&context, request, &response));
  }

  struct KeepAliveStream {
    explicit KeepAliveStream(pb::Lease::Stub& stub) : stream(stub.LeaseKeepAlive(&context)) {}

    void Send(int64_t id) {
      pb::LeaseKeepAliveRequest request;
      request.set_id(id);
      EXPECT_TRUE(stream->Write(request));
    }
    // Returns the next response as "ID TTL", or the final status of the stream.
    std::string Receive() {
      pb::LeaseKeepAliveResponse response;
      if (!stream->Read(&response)) return Text(stream->Finish());
      revision = response.header().revision();
      return absl::StrCat(response.id(), " ", response.ttl());
    }

    Context context;
    std::unique_ptr<grpc::ClientReaderWriter<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse>>
        stream;
    int64_t revision = 0;
  };

  NodeWithServer harness;
  std::unique_ptr<pb::Lease::Stub> lease = pb::Lease::NewStub(harness.channel);
};

TEST_F(LeaseServiceTest, GrantReturnsIdTtlAndHeader) {
  pb::LeaseGrantResponse response;
  ASSERT_EQ(Text(Grant(7, 60, &response)), "OK");
  EXPECT_EQ(response.id(), 7);
  EXPECT_EQ(response.ttl(), 60);
  EXPECT_EQ(response.error(), "");
  EXPECT_EQ(response.header().member_id(), 0xa1u);
  EXPECT_EQ(response.header().revision(), 1);
}

TEST_F(LeaseServiceTest, GeneratesPositiveIdWhenIdIsZero) {
  pb::LeaseGrantResponse first;
  pb::LeaseGrantResponse second;
  ASSERT_EQ(Text(Grant(0, 60, &first)), "OK");
  ASSERT_EQ(Text(Grant(0, 60, &second)), "OK");
  EXPECT_GT(first.id(), 0);
  EXPECT_GT(second.id(), 0);
  EXPECT_NE(first.id(), second.id());
}

TEST_F(LeaseServiceTest, EnforcesTtlLimits) {
  for (const int64_t too_short_ttl :
       {int64_t{1}, int64_t{0}, std::numeric_limits<int64_t>::min()}) {
    pb::LeaseGrantResponse response;
    EXPECT_EQ(Text(Grant(0, too_short_ttl, &response)), "OK");
    EXPECT_EQ(response.ttl(), 2);
  }
  EXPECT_EQ(Grant(1, 9'000'000'000), "OK");
  EXPECT_EQ(Grant(2, 9'000'000'001), "11 etcdserver: too large lease TTL");
}

TEST_F(LeaseServiceTest, IdIsReusableOnlyAfterRevoke) {
  EXPECT_EQ(Grant(7, 60), "OK");
  EXPECT_EQ(Grant(7, 60), "9 etcdserver: lease already exists");
  EXPECT_EQ(Revoke(7), "OK");
  EXPECT_EQ(Grant(7, 60), "OK");
}

TEST_F(LeaseServiceTest, RevokeDeletesKeysInOneRevision) {
  Grant(7, 60);
  EXPECT_EQ(Put("a", 7), "OK");
  EXPECT_EQ(Put("b", 7), "OK");
  pb::LeaseRevokeResponse response;
  EXPECT_EQ(Revoke(7, &response), "OK");
  EXPECT_EQ(response.header().revision(), 4);
  EXPECT_EQ(harness.node.View()->Range({.key = "a"}).value().count, 0);
  EXPECT_EQ(Revoke(7), "5 etcdserver: requested lease not found");
  EXPECT_EQ(Put("a", 7), "5 etcdserver: requested lease not found");
}

TEST_F(LeaseServiceTest, RetriedRevokeOfLargeLeaseDoesNotAffectNewLeaseWithSameId) {
  const auto revoke_with_request_id = [this] {
    Context context;
    context.AddMetadata("synod-request-id", "1/revoke");
    pb::LeaseRevokeRequest request;
    request.set_id(7);
    pb::LeaseRevokeResponse response;
    return Text(lease->LeaseRevoke(&context, request, &response));
  };
  Grant(7, 60);
  for (int i = 0; i <= kv::kNewestRules.max_small_lease_keys; ++i) {
    harness.node.Apply(kv::PutRequest{.key = absl::StrCat(i), .lease = 7});
  }
  const kv::Revision revision_before = harness.node.View()->revision();
  EXPECT_EQ(revoke_with_request_id(), "OK");
  EXPECT_EQ(harness.node.View()->revision(), revision_before + 1);
  EXPECT_EQ(Grant(7, 60), "OK");
  Put("new", 7);
  EXPECT_EQ(revoke_with_request_id(), "OK");
  EXPECT_THAT(TimeToLive(7, /*keys=*/true).keys(), ElementsAre("new"));
}

TEST_F(LeaseServiceTest, PartlyAppliedRevokeIsNotReportedAsRejected) {
  Grant(7, 60);
  const std::string padding(1 << 20, 'k');
  for (size_t i = 0; i <= kv::kNewestRules.max_revoked_key_bytes / padding.size(); ++i) {
    harness.node.Apply(kv::PutRequest{.key = absl::StrCat(i, padding), .lease = 7});
  }
  harness.node.SetApplyCallback([this, revision = harness.node.View()->revision()] {
    if (harness.node.View()->revision() > revision)
      harness.node.FailWith(group::Failure::kOverloaded);
  });
  Context context;
  pb::LeaseRevokeRequest request;
  request.set_id(7);
  pb::LeaseRevokeResponse response;
  EXPECT_EQ(lease->LeaseRevoke(&context, request, &response).error_code(),
            grpc::StatusCode::UNAVAILABLE);
}

TEST_F(LeaseServiceTest, TimeToLiveReturnsRemainingTtlAndKeys) {
  Grant(7, 60);
  Put("b", 7);
  Put("a", 7);
  pb::LeaseTimeToLiveResponse response = TimeToLive(7, /*keys=*/true);
  EXPECT_EQ(response.id(), 7);
  EXPECT_EQ(response.ttl(), 59);
  EXPECT_EQ(response.grantedttl(), 60);
  EXPECT_THAT(response.keys(), ElementsAre("a", "b"));
  EXPECT_EQ(TimeToLive(7, /*keys=*/false).keys_size(), 0);

  response = TimeToLive(8, /*keys=*/true);
  EXPECT_EQ(response.id(), 8);
  EXPECT_EQ(response.ttl(), -1);
  EXPECT_EQ(response.grantedttl(), 0);
  EXPECT_EQ(response.header().revision(), 3);
}

TEST_F(LeaseServiceTest, ListsAllLeases) {
  Grant(9, 60);
  Grant(7, 60);
  Context context;
  pb::LeaseLeasesResponse response;
  ASSERT_EQ(Text(lease->LeaseLeases(&context, pb::LeaseLeasesRequest(), &response)), "OK");
  ASSERT_EQ(response.leases_size(), 2);
  EXPECT_EQ(response.leases(0).id(), 7);
  EXPECT_EQ(response.leases(1).id(), 9);
}

TEST_F(LeaseServiceTest, KeepAliveRespondsInOrder) {
  Grant(7, 60);
  Grant(8, 90);
  KeepAliveStream stream(*lease);
  for (int i = 0; i < 100; ++i) {
    stream.Send(7);
    stream.Send(99);
    stream.Send(8);
  }
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(stream.Receive(), "7 60");
    ASSERT_EQ(stream.Receive(), "99 0") << "an unknown lease is not an error";
    ASSERT_EQ(stream.Receive(), "8 90");
  }
  stream.stream->WritesDone();
  EXPECT_EQ(stream.Receive(), "OK");
}

TEST_F(LeaseServiceTest, KeepAliveCompletesPendingRenewalsAfterHalfClose) {
  Grant(7, 60);
  harness.node.Stall(true);
  KeepAliveStream stream(*lease);
  stream.Send(7);
  stream.stream->WritesDone();
  ASSERT_TRUE(harness.node.AwaitStalledRequests(1));
  harness.node.Stall(false);
  EXPECT_EQ(stream.Receive(), "7 60");
  EXPECT_EQ(stream.Receive(), "OK");
}

TEST_F(LeaseServiceTest, KeepAliveSucceedsOnlyIfLeaseExistsAtRevisionOfHeader) {
  Grant(7, 60);
  KeepAliveStream stream(*lease);
  const auto renew_during = [&](const kv::Request& write) {
    harness.node.Stall(true);
    stream.Send(7);
    EXPECT_TRUE(harness.node.AwaitStalledRequests(1));
    harness.node.Apply(write);
    harness.node.Stall(false);
    return stream.Receive();
  };
  EXPECT_EQ(renew_during(kv::PutRequest{.key = "a", .lease = 7}), "7 60");
  EXPECT_EQ(stream.revision, 2);
  EXPECT_EQ(renew_during(kv::LeaseRevokeRequest{7}), "7 0");
  EXPECT_EQ(stream.revision, 3);
}

TEST_F(LeaseServiceTest, KeepAliveStreamEndsWhenRenewalFails) {
  Grant(7, 60);
  KeepAliveStream stream(*lease);
  stream.Send(7);
  EXPECT_EQ(stream.Receive(), "7 60");
  harness.node.FailWith(group::Failure::kNoLeader);
  stream.Send(7);
  EXPECT_EQ(stream.Receive(), "14 etcdserver: no leader");
}

TEST_F(LeaseServiceTest, KeepAliveWithRequireLeaderFailsWithoutLeader) {
  harness.node.SetLeader(NodeId());
  Context context;
  context.AddMetadata("hasleader", "true");
  const auto stream = lease->LeaseKeepAlive(&context);
  pb::LeaseKeepAliveResponse response;
  EXPECT_FALSE(stream->Read(&response));
  EXPECT_EQ(Text(stream->Finish()), "14 etcdserver: no leader");
}

// A keep-alive stream never ends by itself. If the server did not end it, the stream would block
// shutdown for the entire grace period.
TEST_F(LeaseServiceTest, KeepAliveEndsOnShutdown) {
  Grant(7, 60);
  KeepAliveStream stream(*lease);
  stream.Send(7);
  EXPECT_EQ(stream.Receive(), "7 60");
  harness.server->Shutdown(absl::Hours(1));
  EXPECT_EQ(stream.Receive(), "14 etcdserver: server stopped");
}

}  // namespace
}  // namespace synod::api
