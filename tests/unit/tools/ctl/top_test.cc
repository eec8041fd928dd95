// Tests the samples and the layout of `synodctl top`.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "services/tools/ctl/commands/frame.h"

namespace synod::ctl {
namespace {

// Returns evidence in which n1 leads, n2 is 10 slots behind and n3 is down.
diagnosis::Evidence EvidenceAtRevision(int64_t revision, const std::string& uuid = "first") {
  cluster::v1::View view;
  for (uint64_t id = 1; id <= 3; ++id) {
    cluster::v1::Member* member = view.add_members();
    member->set_id(id);
    member->set_name(absl::StrCat("n", id));
    member->add_client_urls(absl::StrCat("http://n", id, ":1"));
  }
  view.set_cluster_uuid(uuid);
  view.set_leader_id(1);
  view.set_revision(revision);
  view.mutable_load()->set_requests_per_second(1200);
  view.mutable_load()->set_errors_per_second(0.4);
  diagnosis::Evidence evidence;
  for (uint64_t id = 1; id <= 2; ++id) {
    view.set_member_id(id);
    view.set_name(absl::StrCat("n", id));
    view.set_leading(id == 1);
    view.set_chosen_slot(id == 1 ? 100 : 90);
    view.set_applied_slot(view.chosen_slot());
    view.mutable_load()->set_cpu_utilization(id == 1 ? 0.25 : -1);
    evidence.observations.push_back(
        {.address = view.name() + ":1", .view = std::make_shared<cluster::v1::View>(view)});
  }
  evidence.observations.push_back(
      {"n3:1", diagnosis::Observation::State::kUnreachable, "bad\033[2Jreason"});
  return evidence;
}

TEST(TopTest, ShowsVerdictFirstAndFitsWidth) {
  const ClusterSample sample = BuildSample(EvidenceAtRevision(5), absl::UnixEpoch(), {});
  const std::vector<std::string> frame = FormatFrame(sample, {.width = 50});
  EXPECT_THAT(frame.front(), ::testing::StartsWith("Degraded: n3 down"));
  EXPECT_THAT(frame, ::testing::IsSupersetOf({
                         "MEMBER  ROLE      REQ/S  ERR/S    LAG    CPU",
                         "n1      leader     1200    0.4      0    25%",
                         "n2      follower   1200    0.4     10      -",
                         "n3      down          -      -      -      -",
                     }));
  for (const size_t width : {1U, 20U, 80U}) {
    for (const std::string& line : FormatFrame(sample, {.width = width})) {
      EXPECT_LE(line.size(), width);
      EXPECT_EQ(line.find('\033'), std::string::npos);
    }
  }
}

TEST(TopTest, ComputesRevisionRateOnlyBetweenComparableSamples) {
  const ClusterSample first = BuildSample(EvidenceAtRevision(100), absl::UnixEpoch(), {});
  const auto rate = [&](const diagnosis::Evidence& evidence) {
    return BuildSample(evidence, first.time + absl::Seconds(2), first).revisions_per_second;
  };
  EXPECT_EQ(first.revisions_per_second, std::nullopt);
  EXPECT_EQ(rate(EvidenceAtRevision(300)), 100);
  EXPECT_EQ(rate(EvidenceAtRevision(99)), std::nullopt);
  EXPECT_EQ(rate(EvidenceAtRevision(300, "restored")), std::nullopt);
  EXPECT_EQ(rate({}), std::nullopt);
}

TEST(TopTest, JsonDistinguishesZeroFromUnknown) {
  const Json sample = SampleToJson(BuildSample(EvidenceAtRevision(5), absl::UnixEpoch(), {}));
  EXPECT_EQ(sample["diagnosis"]["verdict"], "degraded");
  EXPECT_EQ(sample["members"][0]["lag_slots"], 0);
  EXPECT_TRUE(sample["members"][2]["lag_slots"].is_null());
}

}  // namespace
}  // namespace synod::ctl
