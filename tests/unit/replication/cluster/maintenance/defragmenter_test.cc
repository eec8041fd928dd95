#include "services/replication/cluster/maintenance/defragmenter.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <vector>

#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::cluster {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class DefragmenterTest : public ::testing::Test {
 protected:
  DefragmenterTest() {
    defragmenter_.Start();
    group_.Run();
  }

  void RequestDefragmentation(bool canceled = false) {
    defragmenter_.Defragment(
        std::make_shared<std::atomic<bool>>(canceled),
        [this](const absl::Status& status) { results_.push_back(status.code()); });
  }

  group::AppliedState state_{group::EmptyState()};
  group::GroupHarness group_{&state_};
  std::vector<absl::StatusCode> results_;
  Defragmenter defragmenter_{&*group_};
};

TEST_F(DefragmenterTest, RunsAsynchronouslyOnWorker) {
  RequestDefragmentation();
  EXPECT_THAT(results_, IsEmpty()) << "Defragment() must return without waiting for the result";
  group_.Run();
  EXPECT_THAT(results_, ElementsAre(absl::StatusCode::kOk));
}

TEST_F(DefragmenterTest, ServesAnyNumberOfConcurrentRequests) {
  for (int i = 0; i < 1000; ++i) RequestDefragmentation();
  group_.Run();
  EXPECT_EQ(results_, std::vector(1000, absl::StatusCode::kOk));
}

TEST_F(DefragmenterTest, CancellationDoesNotAffectOtherRequests) {
  RequestDefragmentation(/*canceled=*/true);
  RequestDefragmentation();
  group_.Run();
  EXPECT_THAT(results_, ElementsAre(absl::StatusCode::kCancelled, absl::StatusCode::kOk));
}

TEST_F(DefragmenterTest, StopCompletesAcceptedRequest) {
  RequestDefragmentation();
  defragmenter_.Stop();
  EXPECT_THAT(results_, ElementsAre(absl::StatusCode::kOk));
}

}  // namespace
}  // namespace synod::cluster
