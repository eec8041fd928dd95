#include "services/replication/peers/peer_admission.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "services/paxos/configuration.h"

namespace synod::peers {
namespace {

// Node 1 has applied version 10, which lists it and node 2.
class PeerAdmissionTest : public ::testing::Test {
 protected:
  using Verdict = PeerAdmission::Verdict;
  static constexpr ClusterUuid kUuid{1, 1};
  static constexpr uint64_t kIncarnation = 77;

  PeerAdmissionTest() { admission_.SetMembers({{NodeId(2), {}}}, 10); }

  Verdict Admit(uint64_t id, uint64_t version, const cluster::PeerIdentity& identity = {kUuid}) {
    return admission_.Admit(self_, {NodeId(id), version, identity});
  }

  PeerAdmission::Party self_{NodeId(1), 10, {kUuid, kIncarnation}};
  PeerAdmission admission_;
};

TEST_F(PeerAdmissionTest, AdmitsKnownMemberOfAnyVersion) {
  EXPECT_EQ(Admit(2, 1), Verdict::kAdmitted);
  EXPECT_EQ(Admit(2, 20), Verdict::kAdmitted);
}

TEST_F(PeerAdmissionTest, AdmitsMemberOfNewerConfigurationUntilThatConfigurationDecides) {
  EXPECT_EQ(Admit(3, 20), Verdict::kAdmitted);
  admission_.SetMembers({{NodeId(2), {}}}, 19);
  EXPECT_TRUE(admission_.peers().contains(NodeId(3)));
  admission_.SetMembers({{NodeId(2), {}}}, 21);
  EXPECT_FALSE(admission_.peers().contains(NodeId(3)));
  EXPECT_EQ(Admit(3, 20), Verdict::kRemoved);
}

TEST_F(PeerAdmissionTest, RejectsRemovedMember) {
  EXPECT_EQ(Admit(3, 9), Verdict::kRemoved);
  EXPECT_EQ(Admit(3, 10), Verdict::kUnknown);
  EXPECT_FALSE(admission_.peers().contains(NodeId(3)));
}

TEST_F(PeerAdmissionTest, RejectsNewerCallerWithoutTheClusterUuid) {
  EXPECT_EQ(Admit(3, 20, {ClusterUuid(2, 2), 5, kIncarnation}), Verdict::kUnknown);
  EXPECT_EQ(Admit(3, 20, {}), Verdict::kUnknown);
}

TEST_F(PeerAdmissionTest, MemberWithoutUuidRequiresItsOwnIncarnation) {
  self_.identity.cluster_uuid = ClusterUuid();
  EXPECT_EQ(Admit(3, 20, {kUuid, 5, 0}), Verdict::kUnknown);
  EXPECT_EQ(Admit(3, 20, {kUuid, 5, kIncarnation + 1}), Verdict::kUnknown);
  EXPECT_EQ(Admit(3, 20, {kUuid, 5, kIncarnation}), Verdict::kAdmitted);
}

TEST_F(PeerAdmissionTest, MemberWithoutStateComparesWithTheConfigurationItJoined) {
  admission_.SetMembers({{NodeId(2), {}}}, 0);
  EXPECT_EQ(Admit(3, 9), Verdict::kUnknown);
  EXPECT_EQ(Admit(3, 11), Verdict::kAdmitted);
}

TEST_F(PeerAdmissionTest, RejectsInvalidIdsAndTooManyCallers) {
  EXPECT_EQ(Admit(0, 20), Verdict::kUnknown);
  EXPECT_EQ(Admit(1, 20), Verdict::kUnknown);
  for (uint64_t i = 0; i < paxos::Configuration::kMaxMembers; ++i)
    EXPECT_EQ(Admit(100 + i, 20), Verdict::kAdmitted);
  EXPECT_EQ(Admit(3, 20), Verdict::kUnknown);
}

TEST_F(PeerAdmissionTest, DecidesNothingBeforeItHasMembers) {
  admission_ = PeerAdmission();
  EXPECT_EQ(Admit(3, 0), Verdict::kNotReady);
}

}  // namespace
}  // namespace synod::peers
