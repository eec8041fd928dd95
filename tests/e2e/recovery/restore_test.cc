// Tests backup and restore with real processes.
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"

namespace synod::e2e {
namespace {

using ::testing::IsEmpty;

class RestoreTest : public ::testing::TestWithParam<Security> {};

TEST_P(RestoreTest, RestoredClusterServesBackupDataAndAcceptsNewMembers) {
  Cluster cluster({.security = GetParam()});
  ASSERT_TRUE(Client(cluster.endpoint()).LeaseGrant(7, 600, kTimeout).ok());
  WriteLoad load(cluster.endpoint(), /*writers=*/4);
  ASSERT_TRUE(load.AwaitMoreWrites(200, kTimeout));
  load.Stop();
  const std::string backup = cluster.SaveBackup();
  ASSERT_TRUE(Client(cluster.endpoint()).Put("later", "lost", kTimeout).ok());

  cluster.RestoreFrom(backup);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  // The Paxos log of a restored cluster does not contain the restored data, so a new member must
  // catch up from a snapshot.
  ASSERT_EQ(cluster.AddVoter(kTimeout), 4);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  for (int node = 0; node <= cluster.size(); ++node) {
    SCOPED_TRACE(node);  // 0 is the balancer.
    EXPECT_THAT(load.Verify(cluster.endpoint(node)), IsEmpty());
    Client client(cluster.endpoint(node));
    etcdserverpb::RangeResponse response;
    ASSERT_TRUE(client.Get("later", Read::kLinearizable, kTimeout, &response).ok());
    EXPECT_THAT(response.kvs(), IsEmpty());
    int64_t ttl = 0;
    EXPECT_TRUE(client.LeaseKeepAlive(7, kTimeout, &ttl).ok());
    EXPECT_EQ(ttl, 600);
  }
}

INSTANTIATE_TEST_SUITE_P(With, RestoreTest, ::testing::Values(kPlain, kTlsAndExpiringTokens),
                         ::testing::PrintToStringParamName());

}  // namespace
}  // namespace synod::e2e
