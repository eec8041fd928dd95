#include "services/sharding/calls/scan_pages.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/kv.pb.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::sharding {
namespace {

using shardpb::ScanRequest;
using shardpb::ScanResponse;

class ScanPagesTest : public ::testing::Test {
 protected:
  ScanPagesTest() {
    for (const char* name : {"root", "s1"}) map_.add_shards()->set_name(name);
    ApplyMap();
    request_.set_limit(1000);
    request_.set_max_bytes(1 << 20);
  }

  void ApplyMap() {
    map_.set_version(map_.version() + 1);
    shardpb::Command command;
    *command.mutable_change_map()->mutable_map() = map_;
    command.mutable_change_map()->set_secret("secret");
    const kv::Result result =
        store_.Apply(kv::ShardRequest{command.SerializeAsString()}, {.member = NodeId(1)});
    EXPECT_TRUE(std::get<kv::ShardResponse>(result.response).is_accepted);
  }

  ScanResponse Scan(ScanRequest::Mode mode, const kv::Span& keys, kv::Revision revision) {
    ScanRequest request = request_;
    request.set_mode(mode);
    ScanRequest::Span& span = *request.add_spans();
    span.set_lower(keys.lower);
    span.set_upper(keys.upper);
    span.set_revision(revision);
    return ExecuteScan(request, store_.machine().View(), pinned_, [] { return false; }).value();
  }

  // Reads all pages, and checks that each has the size that MEASURE reports.
  std::vector<std::string> ReadKeys(kv::Span span, kv::Revision revision) {
    std::vector<std::string> keys;
    while (true) {
      const ScanResponse page = Scan(ScanRequest::PAIRS, span, revision);
      EXPECT_EQ(Scan(ScanRequest::MEASURE, span, revision).pair_bytes(), page.pairs().size());
      etcdserverpb::RangeResponse pairs;
      EXPECT_TRUE(pairs.ParseFromString(page.pairs()));
      for (const auto& pair : pairs.kvs()) keys.push_back(pair.key());
      if (!page.has_remainder()) return keys;
      span = {page.remainder().lower(), page.remainder().upper()};
    }
  }

  kv::Store store_{{.max_bucket_keys = 8}};
  shardpb::ShardMap map_;
  ScanRequest request_;
  ScanViews pinned_;
};

TEST_F(ScanPagesTest, PagesThroughPastRevisionInBothDirections) {
  std::vector<std::string> keys;
  for (size_t i = 0; i < 30; ++i) keys.push_back("a" + std::string(i, '\0'));
  for (size_t i = 0; i < 60; ++i) keys.push_back("b" + std::string(i, '\xff'));
  for (int i = 0; i < 8; ++i) keys.push_back(absl::StrCat("c", i, std::string(800'000, 'k')));
  for (const std::string& key : keys) store_.Put(key, std::string(key.size() % 7 * 50, 'v'));
  const kv::Revision revision = store_.revision();
  store_.Delete("b", "c");
  store_.Put("later", "");
  request_.set_limit(7);
  request_.set_max_bytes(8 << 20);
  EXPECT_TRUE(ReadKeys({"a", ""}, revision) == keys);
  request_.mutable_options()->set_is_descending(true);
  EXPECT_TRUE(ReadKeys({"a", ""}, revision) == std::vector(keys.rbegin(), keys.rend()));
  EXPECT_EQ(ReadKeys({"b", "c"}, revision), std::vector(keys.rbegin() + 8, keys.rend() - 30));
}

TEST_F(ScanPagesTest, PinnedViewOutlastsCompaction) {
  const kv::Revision revision = store_.Put("a", "old").revision;
  store_.Put("a", "new");
  Scan(ScanRequest::CHECK, {"a", ""}, revision);
  ASSERT_EQ(store_.Compact(store_.revision()), kv::Error::kNone);
  store_.SweepAll();
  const ScanResponse page = Scan(ScanRequest::BACKUP, {"a", ""}, revision);
  ASSERT_EQ(page.keys_size(), 1);
  EXPECT_EQ(page.keys(0).value(), "old");
  pinned_.clear();
  EXPECT_EQ(Scan(ScanRequest::BACKUP, {"a", ""}, revision).rejection(), ScanResponse::COMPACTED);
}

TEST_F(ScanPagesTest, ServesFrozenRangeOnlyThroughItsFrozenRevision) {
  const kv::Revision frozen = store_.Put("a", "").revision;
  shardpb::Range& range = *map_.add_ranges();
  range.set_prefix("a");
  range.set_owner("root");
  range.set_other("s1");
  range.set_phase(shardpb::Range::FROZEN);
  range.set_phase_version(map_.version() + 1);
  ApplyMap();
  store_.Put("b", "");
  EXPECT_EQ(Scan(ScanRequest::COUNT, {"a", "b"}, frozen).spans(0).key_count(), 1);
  EXPECT_EQ(Scan(ScanRequest::CHECK, {"a", "b"}, 0).spans(0).revision(), frozen);
  EXPECT_EQ(Scan(ScanRequest::COUNT, {"a", "b"}, frozen + 1).rejection(),
            ScanResponse::WRONG_SHARD);
  EXPECT_EQ(Scan(ScanRequest::COUNT, {"b", ""}, frozen + 2).rejection(), ScanResponse::BEHIND);
}

}  // namespace
}  // namespace synod::sharding
