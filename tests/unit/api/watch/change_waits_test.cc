// Tests for ChangeWaitRegistry, which uses the watch hub to wait for a single change to a key
// range.
#include "services/api/watch/change_waits.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/watch.pb.h"
#include "services/api/wire/etcd_codec.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

class ChangeWaitsTest : public ::testing::Test {
 protected:
  // Starts a wait. Its notification is recorded as "ID STATUS", followed by "+" if the notification
  // includes events.
  void Begin(uint64_t id, watch::WatchRequest request) {
    waits.Begin(id, {.watch_requests = {std::move(request)}}, *node.View(),
                [this, id](const absl::Status& status, const std::string& events) {
                  notifications.push_back(absl::StrCat(
                      id, " ", absl::StatusCodeToString(status.code()), events.empty() ? "" : "+"));
                });
  }
  void RunUntilIdle() {
    while (hub.RunOnce(*node.View()) == watch::Hub::RunResult::kMore)
      waits.CompleteTriggeredWaits();
    waits.CompleteTriggeredWaits();
  }
  void PutKey(const std::string& key) { node.Apply(kv::PutRequest{.key = key}); }

  TestNode node;
  MemoryBudget watcher_memory{16 << 20};
  watch::Hub hub{EncodeEvent, {}, &watcher_memory};
  MemoryBudget event_memory{1 << 20};
  ChangeWaitRegistry waits{&hub, &event_memory};
  std::vector<std::string> notifications;
};

TEST_F(ChangeWaitsTest, NotifiesOnceAndReleasesWatcher) {
  Begin(1, {.key = "a"});
  Begin(2, {.key = "b"});
  PutKey("a");
  PutKey("a");
  RunUntilIdle();
  EXPECT_EQ(notifications, std::vector<std::string>{"1 OK+"});
  EXPECT_EQ(hub.size(), 1u);
  waits.End(2, absl::CancelledError());
  waits.End(2, absl::CancelledError());
  EXPECT_EQ(notifications.size(), 2u);
  EXPECT_EQ(notifications.back(), "2 CANCELLED");
  EXPECT_EQ(hub.size(), 0u);
}

TEST_F(ChangeWaitsTest, ReportsCompactionAsChange) {
  for (int i = 0; i < 3; ++i) PutKey("a");
  node.Apply(kv::CompactRequest{.revision = 4});
  Begin(1, {.key = "a", .start_revision = 2});
  RunUntilIdle();
  EXPECT_EQ(notifications, std::vector<std::string>{"1 OK"});
}

TEST_F(ChangeWaitsTest, RejectsWaitsThatExceedWatcherMemoryLimit) {
  const std::string key(1 << 20, 'k');
  uint64_t id = 0;
  while (notifications.empty() && id < 100) Begin(++id, {.key = key});
  EXPECT_EQ(notifications, std::vector<std::string>{absl::StrCat(id, " RESOURCE_EXHAUSTED")});
}

TEST_F(ChangeWaitsTest, OmitsEventsWhenMemoryIsExhausted) {
  for (uint64_t id = 1; id <= 2; ++id) Begin(id, {.key = "a"});
  node.Apply(kv::PutRequest{.key = "a", .value = std::string(600'000, 'v')});
  RunUntilIdle();
  ASSERT_EQ(notifications.size(), 2u);
  EXPECT_NE(notifications[0].back() == '+', notifications[1].back() == '+');
}

}  // namespace
}  // namespace synod::api
