// Corrupts a member's data in a way that checksums cannot detect. The cluster must identify the
// corrupt member, and it must be possible to repair that member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>
#include <vector>

#include "services/store/kv/alarms.h"
#include "tests/support/corrupt_value.h"
#include "tests/unit/node/test_cluster.h"

namespace synod::node {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class CorruptionTest : public ClusterTest {
 protected:
  std::string StateDir(size_t i) const { return options_[i].data_dir + "/state"; }

  std::vector<kv::Alarm> Alarms() {
    AwaitServing(0);
    return backend(0).View()->alarms().List(kv::AlarmType::kNone);
  }
};

TEST_F(CorruptionTest, DetectsAndRepairsCorruptMember) {
  DefineCluster(3);
  for (NodeOptions& options : options_) options.corrupt_check_time = absl::Milliseconds(100);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "k", "right");
  ASSERT_EQ(Get(2, "k"), "right");
  nodes_[2].reset();
  ASSERT_NO_FATAL_FAILURE(testing::CorruptStoredValue(StateDir(2), "k"));
  ASSERT_NO_FATAL_FAILURE(Start(2));
  ASSERT_EQ(Get(2, "k"), "wrong") << "checksums must not detect this corruption";

  const kv::Alarm alarm{backend(2).Status().self, kv::AlarmType::kCorrupt};
  ASSERT_TRUE(testing::Await(kLongTimeout, [&] { return !Alarms().empty(); }));
  EXPECT_THAT(Alarms(), ElementsAre(alarm));
  EXPECT_EQ(Put(0, "x", "y").result.error, kv::Error::kCorrupt);
  EXPECT_EQ(Get(0, "k"), "right") << "reads are still served, as in etcd";

  // Follow the repair procedure in docs/operating/recovery.md.
  nodes_[2].reset();
  std::filesystem::remove_all(StateDir(2));
  ASSERT_NO_FATAL_FAILURE(Start(2));
  EXPECT_EQ(Get(2, "k"), "right");
  Propose(0, kv::AlarmRequest{.action = kv::AlarmAction::kDeactivate, .alarm = alarm});
  MustPut(0, "x", "y");
  EXPECT_THAT(Alarms(), IsEmpty());
  EXPECT_EQ(Put(0, "x", "z").result.error, kv::Error::kNone);
}

TEST_F(CorruptionTest, InitialCheckStopsOnlyCorruptMember) {
  DefineCluster(3);
  for (NodeOptions& options : options_) options.initial_corrupt_check = true;
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "k", "right");
  ASSERT_EQ(Get(1, "k"), "right");
  ASSERT_EQ(Get(2, "k"), "right");
  nodes_[2].reset();
  ASSERT_NO_FATAL_FAILURE(testing::CorruptStoredValue(StateDir(2), "k"));

  // On a busy machine, the check may skip peers that are not connected yet.
  EXPECT_TRUE(testing::Await(kLongTimeout, [&] {
    const auto node = Node::Start(options_[2], &log_, &clock_,
                                  {[](absl::string_view, const absl::Status&) {}, [] {}});
    return absl::IsDataLoss(node.status());
  }));
  nodes_[1].reset();
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_EQ(Get(1, "k"), "right");
}

}  // namespace
}  // namespace synod::node
