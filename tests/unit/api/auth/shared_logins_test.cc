#include "services/api/auth/shared_logins.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <utility>

#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

// The stored logins of the user are damaged.
class SharedLoginsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    const auto batch = node_.engine().NewBatch();
    batch->Put(storage::Column::kMeta, "kv.logins.alice", "damaged");
    ASSERT_TRUE(node_.engine().Write(*batch).ok());
    node_.Apply(kv::DeleteRangeRequest{.key = "a"});
    login_.set_user("alice");
    login_.set_signed_expiry(100);
    login_.set_now(150);
    login_.set_expiry(200);
  }

  absl::Status Serve(decltype(&SharedLogins::ServeLookup) method) {
    std::promise<absl::Status> status;
    ((*logins_).*method)(login_, node_.Now() + absl::Minutes(1),
                         [&](const absl::StatusOr<shardpb::Response>& response) {
                           status.set_value(response.status());
                         });
    return status.get_future().get();
  }

  TestNode node_;
  std::shared_ptr<SharedLogins> logins_ = std::make_shared<SharedLogins>(&node_, nullptr);
  shardpb::Login login_;
};

TEST_F(SharedLoginsTest, DoesNotReportUnreadableLoginAsExpired) {
  EXPECT_EQ(Serve(&SharedLogins::ServeLookup).code(), absl::StatusCode::kDataLoss);
}

TEST_F(SharedLoginsTest, DoesNotProposeExtensionThatCannotBeApplied) {
  const Slot before = node_.View()->applied();
  EXPECT_TRUE(Serve(&SharedLogins::ServeExtension).ok());
  EXPECT_EQ(node_.View()->applied(), before);
}

}  // namespace
}  // namespace synod::api
