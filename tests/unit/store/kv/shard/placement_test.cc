#include "services/store/kv/shard/placement.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"

namespace synod::kv {
namespace {

shardpb::ShardState StateOfShard(const std::string& name) {
  shardpb::ShardState state;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(
      "ranges { prefix: 'b' owner: 's1' phase: MOVED other: 'root' final_revision: 10 }"
      "ranges { prefix: 'c' owner: 's1' final_revision: 5 }"
      "ranges { prefix: 'e' owner: 'root' phase: FROZEN other: 's1' }"
      "ranges { prefix: 'g' owner: 'root' phase: DISCARDING }",
      state.mutable_map()));
  state.set_name(name);
  if (name == "root") state.set_frozen_revision(20);
  return state;
}

std::string Describe(const Placement& placement) {
  constexpr const char* kKinds[] = {"local", "frozen", "elsewhere", "spans", "compacted"};
  std::string text = kKinds[static_cast<int>(placement.kind)];
  for (const std::string& part : {placement.shard, placement.prefix}) {
    if (!part.empty()) absl::StrAppend(&text, " ", part);
  }
  if (placement.max_revision != Placement().max_revision)
    absl::StrAppend(&text, " max ", placement.max_revision);
  return text;
}

TEST(PlacementTest, PlacesReads) {
  const struct {
    const char* shard;
    KeyRange keys;
    Revision revision;
    const char* expected;
  } cases[] = {
      {"root", {"a", "b"}, 0, "local"},
      {"s1", {"a", ""}, 0, "elsewhere root"},
      {"s1", {"b", "d"}, 0, "local"},
      {"s2", {"b1", "a"}, 0, "elsewhere s1 b"},
      {"s2", {"a", "c"}, 0, "spans s1 b"},
      {"s2", {"c", "e"}, 0, "spans s1 c"},
      {"root", {"a", "c"}, 10, "local max 10"},
      {"root", {"b", ""}, 11, "elsewhere s1 b max 10"},
      {"s1", {"b", ""}, 10, "elsewhere root b"},
      {"s1", {"b", "d"}, 10, "spans s1 c"},
      {"s1", {"c", ""}, 5, "compacted c"},
      {"root", {"d", "f"}, 0, "frozen e max 20"},
      {"root", {"e", ""}, 20, "local max 20"},
      {"root", {"e", ""}, 21, "frozen e max 20"},
      {"s1", {"e", ""}, 0, "frozen e"},
      {"s2", {"e", ""}, 0, "elsewhere root e"},
      {"root", {"g", ""}, 3, "frozen g"},
  };
  for (const auto& [shard, keys, revision, expected] : cases) {
    EXPECT_EQ(Describe(Locate(StateOfShard(shard), keys, revision)), expected)
        << shard << " " << keys.key << " " << revision;
  }
}

TEST(PlacementTest, PlacesAllPartsOfRequest) {
  const auto place = [](const Request& request) {
    return Describe(Locate(StateOfShard("s1"), request));
  };
  const TxnRequest nested{.compare = {{.key = "a"}}};
  EXPECT_EQ(place(TxnRequest{.success = {PutRequest{"b"}}, .failure = {nested}}), "spans s1 b");
  EXPECT_EQ(place(TxnRequest{.success = {PutRequest{"b"}, PutRequest{"e"}}}), "frozen e");
  EXPECT_EQ(place(TxnRequest{.failure = {RangeRequest{.key = "b", .revision = 10}}}),
            "compacted b");
  EXPECT_EQ(place(TxnRequest()), "local");
  EXPECT_EQ(place(OpenSessionRequest()), "local");
  EXPECT_EQ(place(LeaseGrantRequest()), "elsewhere root");
  EXPECT_EQ(place(CompactRequest()), "elsewhere root");
}

}  // namespace
}  // namespace synod::kv
