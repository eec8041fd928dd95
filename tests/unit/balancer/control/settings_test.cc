#include "balancer/control/core/settings.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Pair;

std::string ErrorMessage(const absl::Status& status) {
  EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument);
  return std::string(status.message());
}

TEST(SettingsTest, ParsesSeedAddressesAndDnsName) {
  const auto address_seeds = ParseSeeds("b:2379, 10.0.0.1:2379,[::1]:1");
  ASSERT_TRUE(address_seeds.ok()) << address_seeds.status();
  EXPECT_THAT(address_seeds->addresses, ElementsAre("10.0.0.1:2379", "[::1]:1", "b:2379"));
  EXPECT_FALSE(address_seeds->dns_target);

  const auto dns_seeds = ParseSeeds("dns:///nodes.example:2379");
  ASSERT_TRUE(dns_seeds.ok()) << dns_seeds.status();
  EXPECT_THAT(dns_seeds->addresses, IsEmpty());
  EXPECT_EQ(dns_seeds->dns_target->ToString(), "nodes.example:2379");
}

TEST(SettingsTest, RejectsInvalidSeeds) {
  EXPECT_THAT(ErrorMessage(ParseSeeds("a:1,b").status()), HasSubstr("\"b\""));
  EXPECT_THAT(ErrorMessage(ParseSeeds("a:1,,b:1").status()), HasSubstr("dns:///name:port"));
  EXPECT_THAT(ErrorMessage(ParseSeeds("a:0").status()), HasSubstr("must have a nonzero port"));
  EXPECT_THAT(ErrorMessage(ParseSeeds("a:1,b:1,a:1").status()),
              HasSubstr("\"a:1\" is listed twice"));
  EXPECT_FALSE(ParseSeeds("dns:///nodes").ok());
  EXPECT_FALSE(ParseSeeds("").ok());
}

TEST(SettingsTest, ParsesWeights) {
  EXPECT_THAT(*ParseWeights("n1=5, 10.0.0.1:2379=0"),
              ElementsAre(Pair("10.0.0.1:2379", 0), Pair("n1", 5)));
  EXPECT_THAT(*ParseWeights(""), IsEmpty());
  for (const char* text :
       {"n1", "n1=", "=5", "n1=-1", "n1=1.5", "n1=1001", "n1=5,", "n1=99999999999"}) {
    EXPECT_THAT(ErrorMessage(ParseWeights(text).status()), HasSubstr("name=N")) << text;
  }
  EXPECT_THAT(ErrorMessage(ParseWeights("n1=1,n1=2").status()), HasSubstr("duplicate weight"));
}

TEST(SettingsTest, ListsValidBackendsIfWeightHasUnknownName) {
  EXPECT_TRUE(CheckWeightNames({{"n1", 1}}, {"n1", "n2"}).ok());
  EXPECT_THAT(ErrorMessage(CheckWeightNames({{"n1", 1}, {"n9", 1}}, {"n1", "n2"})),
              HasSubstr("\"n9\"; valid backends: n1, n2"));
}

TEST(SettingsTest, KeepsSettingsThatConfigFileOmits) {
  Settings current{"performance", WriteRouting::kPolicy, {{"n1", 2}}};
  const auto with_policy =
      WithFileValues(current, {{"policy", "random"}, {"listen", "elsewhere:1"}});
  ASSERT_TRUE(with_policy.ok());
  EXPECT_EQ(with_policy->policy, "random");
  EXPECT_EQ(with_policy->write_routing, WriteRouting::kPolicy);
  EXPECT_THAT(with_policy->weights, ElementsAre(Pair("n1", 2)));

  const auto with_other_keys =
      WithFileValues(current, {{"weights", "n2=7"}, {"write-routing", "leader"}});
  ASSERT_TRUE(with_other_keys.ok());
  EXPECT_EQ(with_other_keys->policy, "performance");
  EXPECT_EQ(with_other_keys->write_routing, WriteRouting::kLeader);
  EXPECT_THAT(with_other_keys->weights, ElementsAre(Pair("n2", 7)));
}

TEST(SettingsTest, RejectsInvalidValuesInConfigFile) {
  const Settings current;
  EXPECT_THAT(ErrorMessage(WithFileValues(current, {{"policy", "fastest"}}).status()),
              HasSubstr("round_robin"));
  EXPECT_THAT(ErrorMessage(WithFileValues(current, {{"weights", "x"}}).status()),
              HasSubstr("name=N"));
  EXPECT_THAT(ErrorMessage(WithFileValues(current, {{"write-routing", "x"}}).status()),
              HasSubstr("leader, policy"));
}

TEST(SettingsTest, ParsesZones) {
  EXPECT_THAT(*ParseZones("n1=a, 10.0.0.1:2379=b"),
              ElementsAre(Pair("10.0.0.1:2379", "b"), Pair("n1", "a")));
  EXPECT_THAT(*ParseZones(""), IsEmpty());
  for (const char* text : {"n1", "n1=", "=a", "n1=a,"}) {
    EXPECT_THAT(ErrorMessage(ParseZones(text).status()), HasSubstr("name=ZONE")) << text;
  }
  EXPECT_THAT(ErrorMessage(ParseZones("n1=a,n1=b").status()), HasSubstr("duplicate zone"));
  EXPECT_THAT(WithFileValues({}, {{"backend-zones", "n1=a"}})->backend_zones,
              ElementsAre(Pair("n1", "a")));
}

TEST(SettingsTest, FindsChangedValues) {
  EXPECT_THAT(
      ChangedValues({{"a", "1"}, {"b", "1"}, {"c", "1"}}, {{"a", "1"}, {"b", "2"}, {"d", "1"}}),
      ElementsAre(Pair("b", "2"), Pair("d", "1")));
}

}  // namespace
}  // namespace synod::balancer
