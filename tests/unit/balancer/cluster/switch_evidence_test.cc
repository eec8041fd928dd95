#include "balancer/cluster/switch/switch_evidence.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "common/etcd/switching.h"

namespace synod::balancer {
namespace {

class SwitchEvidenceTest : public ::testing::Test {
 protected:
  using Status = cluster::v1::StandbyStatus;

  static uint64_t Fence(int64_t epoch) { return etcd::FenceId("standby", epoch); }
  static constexpr uint64_t kEtcdId = 7;

  // Each probe starts after the previous one has ended.
  MonotonicTime Advance() { return now_ += absl::Milliseconds(10); }
  void SeePhase(Status::Phase phase, int64_t epoch) {
    cluster::v1::GetPhaseResponse response;
    response.set_phase(phase);
    response.set_fence_id(Fence(epoch));
    response.set_etcd_cluster_id(kEtcdId);
    const MonotonicTime start = Advance();
    evidence_.OnPhase(response, start, Advance());
  }
  void SeeWritable(uint64_t cluster_id = kEtcdId) {
    etcdserverpb::ResponseHeader header;
    header.set_cluster_id(cluster_id);
    const MonotonicTime start = Advance();
    evidence_.OnWritable(header, start, Advance());
  }
  void SeeFences(SwitchEvidence::Fences fences) {
    const MonotonicTime start = Advance();
    evidence_.OnFenced(std::move(fences), start, Advance());
  }
  SwitchOutlook Conclude() { return evidence_.Conclude(now_, /*log=*/nullptr); }

  MonotonicTime now_;
  SwitchEvidence evidence_;
};

TEST_F(SwitchEvidenceTest, OnlyEtcdProvesThatItIsCurrent) {
  SeePhase(Status::FOLLOWING, 0);
  EXPECT_EQ(Conclude().current_until, MonotonicTime::InfinitePast());
  SeeWritable();
  EXPECT_EQ(Conclude().current_until, Conclude().writable_time + etcd::kMinFenceTime);
}

TEST_F(SwitchEvidenceTest, ReadsContinueOnlyUnderFenceThatIsKnownToBeOwn) {
  SeeFences(std::nullopt);
  SeePhase(Status::SWITCHING, 1);
  EXPECT_EQ(Conclude().current_until, MonotonicTime::InfinitePast());
  SeeFences(std::vector{Fence(1)});
  EXPECT_EQ(Conclude().current_until, Conclude().uncommitted_time);
}

TEST_F(SwitchEvidenceTest, ForeignFenceIsConflictEvenDuringOwnSwitch) {
  SeeFences(std::vector{etcd::FenceId("other", 1)});
  SeePhase(Status::SWITCHING, 1);
  EXPECT_TRUE(Conclude().conflict.has_value());
  SeePhase(Status::SWITCHED, 1);
  EXPECT_FALSE(Conclude().has_switched);
}

TEST_F(SwitchEvidenceTest, UnnamedFenceIsConflictUntilItIsLifted) {
  SeeFences(std::nullopt);
  SeePhase(Status::FOLLOWING, 0);
  EXPECT_TRUE(Conclude().conflict.has_value());
  SeeWritable();
  EXPECT_FALSE(Conclude().conflict.has_value());
}

TEST_F(SwitchEvidenceTest, UnnamedFenceOfOtherClusterProvesNothing) {
  SeeWritable(kEtcdId + 1);
  SeeFences(std::nullopt);
  SeePhase(Status::SWITCHED, 1);
  EXPECT_FALSE(Conclude().has_switched);
}

TEST_F(SwitchEvidenceTest, CommitNeedsFenceOfItsOwnEpoch) {
  SeeFences(std::vector{Fence(1)});
  SeePhase(Status::SWITCHED, 2);
  EXPECT_FALSE(Conclude().has_switched);
  SeeFences(std::vector{Fence(1), Fence(2)});
  EXPECT_TRUE(Conclude().has_switched);
}

TEST_F(SwitchEvidenceTest, DisarmedEtcdReceivesWritesOnlyOnceStandbyIsLost) {
  SeePhase(Status::SWITCHING, 1);
  SeeFences(std::vector{Fence(1)});
  SeeWritable();
  EXPECT_TRUE(Conclude().holds_writes);
  EXPECT_EQ(Conclude().writable_time, MonotonicTime::InfinitePast());

  now_ += absl::Minutes(1);
  SeeWritable();
  EXPECT_FALSE(Conclude().holds_writes);
  EXPECT_GT(Conclude().current_until, now_);
}

TEST_F(SwitchEvidenceTest, SilenceOfEtcdThatHasRespondedProvesNothing) {
  ASSERT_TRUE(evidence_.TakeEtcdProbeTurn(/*is_urgent=*/false, now_));
  SeeWritable();
  SeePhase(Status::SWITCHED, 1);
  evidence_.OnEtcdFailure(now_ += absl::Minutes(1));
  EXPECT_FALSE(Conclude().has_switched);
}

}  // namespace
}  // namespace synod::balancer
