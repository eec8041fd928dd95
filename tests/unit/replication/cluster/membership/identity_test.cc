#include "services/replication/cluster/membership/identity.h"

#include <gtest/gtest.h>

namespace synod::cluster {
namespace {

std::vector<ClusterMember> ParseMembers(const char* text) {
  return *ParseCluster(text);
}

// The expected values are the well-known IDs of an etcd server started with default flags.
TEST(IdentityTest, DerivesSameIdsAsEtcd) {
  const Identity identity =
      DeriveIdentity("default", ParseMembers("default=http://localhost:2380"), "etcd-cluster");
  EXPECT_EQ(HexId(identity.self), "8e9e05c52164694d");
  EXPECT_EQ(HexId(identity.cluster), "cdf818194e3a8c32");
}

TEST(IdentityTest, IdsAreIndependentOfMemberOrder) {
  const Identity first_identity = DeriveIdentity(
      "n1", ParseMembers("n1=http://a:1,n2=http://b:1,n3=http://c:1,n3=http://d:1"), "t");
  const Identity second_identity = DeriveIdentity(
      "n3", ParseMembers("n3=http://d:1,n2=http://b:1,n3=http://c:1,n1=http://a:1"), "t");
  EXPECT_EQ(first_identity.cluster, second_identity.cluster);
  ASSERT_EQ(first_identity.members.size(), 3u);
  for (size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(first_identity.members[i].id, second_identity.members[i].id);
    EXPECT_EQ(first_identity.members[i].name, second_identity.members[i].name);
    if (i > 0) {
      EXPECT_LT(first_identity.members[i - 1].id, first_identity.members[i].id);
    }
  }
  EXPECT_NE(first_identity.self, second_identity.self);
}

TEST(IdentityTest, ClusterIdDependsOnTokenAndUrls) {
  const auto members = ParseMembers("n1=http://a:1,n2=http://b:1");
  const ClusterId cluster = DeriveIdentity("n1", members, "t").cluster;
  EXPECT_NE(cluster, DeriveIdentity("n1", members, "u").cluster);
  EXPECT_NE(cluster,
            DeriveIdentity("n1", ParseMembers("n1=http://a:2,n2=http://b:1"), "t").cluster);
}

}  // namespace
}  // namespace synod::cluster
