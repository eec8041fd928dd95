// Waits for one change, beside the hub's other streams.
#include "services/api/watch/change_waits.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/api/watch/watch_stream.h"
#include "tests/unit/api/test_node.h"

namespace synod::api {
namespace {

class ChangeWaitsTest : public ::testing::Test {
 protected:
  // Notes "ID STATUS", and "+" when there are events.
  void Begin(uint64_t id, watch::WatchRequest request) {
    waits.Begin(id, {.any_of = {std::move(request)}}, node.View()->revision(),
                [this, id](const absl::Status& status, const std::string& events) {
                  told.push_back(absl::StrCat(id, " ", absl::StatusCodeToString(status.code()),
                                              events.empty() ? "" : "+"));
                });
  }
  void Turn() {
    while (hub.Turn(*node.View()) == watch::Hub::Next::kMore) waits.TellChanged();
    waits.TellChanged();
  }
  void Set(const std::string& key) { node.Apply(kv::PutRequest{.key = key}); }

  TestNode node;
  watch::Hub hub{EncodeEvent};
  MemoryBudget event_memory{1 << 20};
  ChangeWaits waits{&hub, &event_memory};
  std::vector<std::string> told;
};

TEST_F(ChangeWaitsTest, EachIsToldOnceAndCostsNothingMore) {
  Begin(1, {.key = "a"});
  Begin(2, {.key = "b"});
  Set("a");
  Set("a");
  Turn();
  EXPECT_EQ(told, std::vector<std::string>{"1 OK+"});
  EXPECT_EQ(hub.size(), 1u);
  waits.End(2, absl::CancelledError());
  waits.End(2, absl::CancelledError());
  EXPECT_EQ(told.size(), 2u);
  EXPECT_EQ(told.back(), "2 CANCELLED");
  EXPECT_EQ(hub.size(), 0u);
}

TEST_F(ChangeWaitsTest, WhatIsCompactedHasChanged) {
  for (int i = 0; i < 3; ++i) Set("a");
  node.Apply(kv::CompactRequest{.revision = 4});
  Begin(1, {.key = "a", .start = 2});
  Turn();
  EXPECT_EQ(told, std::vector<std::string>{"1 OK"});
}

TEST_F(ChangeWaitsTest, RejectsWaitsBeyondTheWatcherMemory) {
  const std::string key(1 << 20, 'k');
  uint64_t id = 0;
  while (told.empty() && id < 100) Begin(++id, {.key = key});
  EXPECT_EQ(told, std::vector<std::string>{absl::StrCat(id, " RESOURCE_EXHAUSTED")});
}

TEST_F(ChangeWaitsTest, ReportsAChangeWithoutItsEventsWhenMemoryIsShort) {
  for (uint64_t id = 1; id <= 2; ++id) Begin(id, {.key = "a"});
  node.Apply(kv::PutRequest{.key = "a", .value = std::string(600'000, 'v')});
  Turn();
  ASSERT_EQ(told.size(), 2u);
  EXPECT_NE(told[0].back() == '+', told[1].back() == '+');
}

}  // namespace
}  // namespace synod::api
