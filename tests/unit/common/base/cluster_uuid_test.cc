#include "common/base/cluster_uuid.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace synod {
namespace {

TEST(ClusterUuidTest, GeneratesDistinctVersion7Uuids) {
  const absl::Time now = absl::FromUnixMillis(0x017f22e279b0);
  const ClusterUuid uuid = ClusterUuid::Generate(now);
  EXPECT_THAT(uuid.ToString(), ::testing::MatchesRegex("017f22e2-79b0-7...-[89ab]...-.{12}"));
  EXPECT_EQ(uuid.generated_at(), now);
  EXPECT_NE(ClusterUuid::Generate(now), uuid);
}

TEST(ClusterUuidTest, ParsesOnlyCanonicalForm) {
  const ClusterUuid uuid(0x017f22e279b07cc3, 0x98c4dc0c0c07398f);
  EXPECT_EQ(ClusterUuid::Parse("017f22e2-79b0-7cc3-98c4-dc0c0c07398f"), uuid);
  EXPECT_EQ(ClusterUuid::Parse("017F22E2-79B0-7CC3-98C4-DC0C0C07398F"), uuid);
  EXPECT_EQ(ClusterUuid::Parse(""), ClusterUuid());
  for (const char* text :
       {"-", "017f22e279b07cc398c4dc0c0c07398f", "0x7f22e2-79b0-7cc3-98c4-dc0c0c07398f",
        "017f22e2-79b0-7cc3-98c4-dc0c0c07398g", "017f22e2-79b0-7cc3-98c4-dc0c0c07398f0"}) {
    EXPECT_EQ(ClusterUuid::Parse(text), std::nullopt) << text;
  }
}

}  // namespace
}  // namespace synod
