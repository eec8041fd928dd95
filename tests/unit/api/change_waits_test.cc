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
    waits.Begin(id, {std::move(request)}, node.View()->revision(),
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
  ChangeWaits waits{&hub};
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

TEST_F(ChangeWaitsTest, ThereIsAMost) {
  for (uint64_t id = 0; id < 64 << 10; ++id) Begin(id, {.key = "a"});
  EXPECT_TRUE(told.empty());
  Begin(64 << 10, {.key = "a"});
  EXPECT_EQ(told, std::vector<std::string>{"65536 RESOURCE_EXHAUSTED"});
}

}  // namespace
}  // namespace synod::api
