#include "balancer/control/core/settings.h"

#include "common/base/parse.h"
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
  EXPECT_THAT(ErrorMessage(ParseSeeds(",").status()), HasSubstr("dns:///name:port"));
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
  for (const char* text : {"n1", "n1=", "=5", "n1=-1", "n1=1.5", "n1=1001", "n1=99999999999"}) {
    EXPECT_THAT(ErrorMessage(ParseWeights(text).status()), HasSubstr("name=N")) << text;
  }
  EXPECT_THAT(ErrorMessage(ParseWeights("n1=1,n1=2").status()), HasSubstr("duplicate weight"));
}

TEST(SettingsTest, ListsValidBackendsIfWeightHasUnknownName) {
  EXPECT_TRUE(CheckWeightNames({{"n1", 1}}, {"n1", "n2"}).ok());
  EXPECT_THAT(ErrorMessage(CheckWeightNames({{"n1", 1}, {"n9", 1}}, {"n1", "n2"})),
              HasSubstr("\"n9\"; valid backends: n1, n2"));
}

TEST(SettingsTest, ParsesZones) {
  EXPECT_THAT(*ParseZones("n1=a, 10.0.0.1:2379=b"),
              ElementsAre(Pair("10.0.0.1:2379", "b"), Pair("n1", "a")));
  EXPECT_THAT(*ParseZones(""), IsEmpty());
  for (const char* text : {"n1", "n1=", "=a"}) {
    EXPECT_THAT(ErrorMessage(ParseZones(text).status()), HasSubstr("name=ZONE")) << text;
  }
  EXPECT_THAT(ErrorMessage(ParseZones("n1=a,n1=b").status()), HasSubstr("duplicate zone"));
}

TEST(SettingsTest, IgnoresEmptyListItems) {
  EXPECT_THAT(ParseSeeds("a:1,,b:1").value().addresses, ElementsAre("a:1", "b:1"));
  EXPECT_THAT(ParseWeights("n1=5,").value(), ElementsAre(Pair("n1", 5)));
  EXPECT_THAT(ParseZones("n1=a,").value(), ElementsAre(Pair("n1", "a")));
}

TEST(SettingsTest, ParsesRegistry) {
  EXPECT_EQ(ParseSeeds("etcd:///services/a")->registry->prefix, "services/a/");
  EXPECT_EQ(ParseSeeds("etcd:////services/a/")->registry->prefix, "/services/a/");
  EXPECT_EQ(ParseSeeds("etcd://store/a")->registry->pool, "store");
  EXPECT_THAT(ErrorMessage(ParseSeeds("etcd://a").status()), HasSubstr("prefix is missing"));
}

}  // namespace
}  // namespace synod::balancer
