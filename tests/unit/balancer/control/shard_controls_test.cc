// Tests that the control plane follows the shard map and runs one pool per shard.
#include <gmock/gmock.h>

#include "common/etcd/shard_map.h"
#include "tests/unit/balancer/control/control_fixture.h"

namespace synod::balancer {
namespace {

class ShardControlsTest : public ControlTest {
 protected:
  static constexpr char kShardUuid[] = "22222222-2222-4222-8222-222222222222";
  static constexpr char kOtherUuid[] = "33333333-3333-8333-8333-333333333333";  // Restored.

  ShardControlsTest() {
    shard_view_.set_cluster_uuid(kShardUuid);
    root_view_.set_shard_name("root");
    shard_view_.set_shard_name("s1");
    shardpb::ShardMap& map = *root_view_.mutable_shard_map();
    map.set_version(1);
    for (const cluster::v1::View* view : {&root_view_, &shard_view_}) {
      shardpb::Shard& shard = *map.add_shards();
      shard.set_name(view->shard_name());
      shard.set_uuid(view->cluster_uuid());
      *shard.mutable_client_urls() = view->members(0).client_urls();
    }
    *shard_view_.mutable_shard_map() = map;
    SendViews();
  }

  void SendViews() {
    root_[0]->SetView(root_view_);
    shard_[0]->SetView(shard_view_);
  }
  bool AwaitView(const std::function<bool(const View&)>& condition) {
    return testing::Await(kTimeout, [&] { return condition(*control_->view()); });
  }
  bool AwaitReadyShard() {
    return AwaitView([](const View& view) {
      return view.shards.size() == 1 && view.shards[0]->ReadyVoterCount() == 1;
    });
  }

  std::vector<std::unique_ptr<FakeNode>> root_ = StartFakeCluster(1);
  std::vector<std::unique_ptr<FakeNode>> shard_ = StartFakeCluster(1);
  cluster::v1::View root_view_ = FakeView(root_, 0, /*leader_id=*/1, /*round=*/1);
  cluster::v1::View shard_view_ = FakeView(shard_, 0, /*leader_id=*/1, /*round=*/1);
};

TEST_F(ShardControlsTest, ShardFollowsPolicyAndReloadsAndStaysDrained) {
  StartWithNodes(root_);
  ASSERT_TRUE(AwaitReadyShard());
  ASSERT_TRUE(control_->shards()[0]->SetPolicy("round_robin").ok());
  ASSERT_TRUE(control_->shards()[0]->SetDrained("n1", true).ok());
  ASSERT_TRUE(control_->SetPolicy("random").ok());
  ControlOptions options;
  options.seeds.addresses = {root_[0]->address()};
  options.settings.zone = "west";
  control_->Reconfigure(options);
  const std::shared_ptr<const View> shard = control_->view()->shards[0];
  EXPECT_EQ(shard->pool, "default/s1");
  EXPECT_EQ(shard->policy, "random");
  EXPECT_EQ(shard->zone, "west");
  EXPECT_EQ(shard->backends[0].state, BackendState::kDraining);
}

TEST_F(ShardControlsTest, TakesNewerMapFromShardWhileRootIsDown) {
  StartWithNodes(root_);
  ASSERT_TRUE(AwaitReadyShard());
  root_.clear();
  shard_view_.mutable_shard_map()->set_version(2);
  shard_[0]->SetView(shard_view_);
  EXPECT_TRUE(AwaitView([](const View& view) {
    return view.ReadyVoterCount() == 0 && view.shard_map->version() == 2;
  }));
}

TEST_F(ShardControlsTest, StopsPoolOfRemovedShard) {
  StartWithNodes(root_);
  ASSERT_TRUE(AwaitReadyShard());
  root_view_.mutable_shard_map()->set_version(2);
  root_view_.mutable_shard_map()->mutable_shards()->RemoveLast();
  SendViews();
  EXPECT_TRUE(AwaitView([](const View& view) { return view.shard_map == nullptr; }));
  EXPECT_TRUE(control_->shards().empty());
}

TEST_F(ShardControlsTest, RestoredRootDropsMapOfRunningShard) {
  Start({root_[0]->address(), shard_[0]->address()});
  ASSERT_TRUE(AwaitReadyShard());
  root_view_ = FakeView(root_, 0, /*leader_id=*/1, /*round=*/1);
  root_view_.set_cluster_uuid(kOtherUuid);
  SendViews();
  ASSERT_TRUE(AwaitView([](const View& view) { return view.cluster_uuid == kOtherUuid; }));
  EXPECT_EQ(control_->view()->shard_map, nullptr);
  EXPECT_TRUE(control_->view()->shards.empty());
}

TEST_F(ShardControlsTest, NeverUsesAnotherClusterAtAddressesOfShard) {
  StartWithNodes(root_);
  ASSERT_TRUE(AwaitReadyShard());
  shard_view_.set_cluster_uuid(kOtherUuid);
  SendViews();
  EXPECT_TRUE(AwaitView([](const View& view) { return view.shards[0]->ReadyVoterCount() == 0; }));
  EXPECT_FALSE(control_->shards()[0]->AdoptCluster(kOtherUuid).ok());
  EXPECT_EQ(control_->view()->shards[0]->cluster_uuid, kShardUuid);
}

TEST_F(ShardControlsTest, FindsRootThroughSeedsInAnotherShard) {
  StartWithNodes(shard_);
  ASSERT_TRUE(AwaitReadyShard());
  EXPECT_TRUE(AwaitState(root_[0]->address(), BackendState::kReady));
  EXPECT_EQ(control_->view()->backends.size(), 1u);
}

TEST_F(ShardControlsTest, ReportsMissingCredentials) {
  root_view_.clear_shard_map();
  root_view_.clear_members();
  root_view_.mutable_restriction()->set_member_count(1);
  SendViews();
  StartWithNodes(root_);
  EXPECT_TRUE(AwaitView([this](const View& view) {
    if (!view.shard_map_error.empty()) return true;
    clock_.Advance(absl::Milliseconds(20));
    return false;
  }));
  EXPECT_THAT(control_->Diagnose().SerializeAsString(), ::testing::HasSubstr("--backend-user"));
  EXPECT_EQ(control_->Diagnose().verdict(), "critical");
}

}  // namespace
}  // namespace synod::balancer
