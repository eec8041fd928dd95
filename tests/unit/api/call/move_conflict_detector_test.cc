#include "services/api/call/move_conflict_detector.h"

#include <gmock/gmock.h>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

// Observes the move of "b" to s1, which owns "c". s2 owns "x".
class MoveConflictDetectorTest : public ::testing::Test {
 protected:
  using Lines = std::vector<std::string>;

  MoveConflictDetectorTest() {
    state_.set_name(etcd::kRootShard);
    for (const auto& [prefix, owner] : {std::pair("c", "s1"), {"x", "s2"}}) {
      shardpb::Range& range = *state_.mutable_map()->add_ranges();
      range.set_prefix(prefix);
      range.set_owner(owner);
    }
  }

  const Lines& Observe(int64_t id = 1) {
    shardpb::ObserveRequest request;
    request.set_id(id);
    request.set_prefix("b");
    request.set_destination("s1");
    result_ = {"pending"};
    detector_.Observe(request, state_, [this](const absl::StatusOr<shardpb::Response>& response) {
      result_.clear();
      if (!response.ok()) return result_.push_back("rejected");
      for (const shardpb::Conflict& conflict : response->observe().conflicts()) {
        result_.push_back(absl::StrCat(conflict.Kind_Name(conflict.kind()), " ", conflict.address(),
                                       " ", conflict.key(), " ", conflict.count()));
      }
    });
    return result_;
  }

  const MoveConflictDetector::Caller direct_{etcd::Method::kTxn, "host"};
  const MoveConflictDetector::Caller routed_{etcd::Method::kTxn, "proxy", "10.0.0.1/7", "", true};
  MonotonicTime now_;
  shardpb::ShardState state_;
  MoveConflictDetector detector_{[this] { return now_; }};
  Lines result_;
};

TEST_F(MoveConflictDetectorTest, IgnoresUsesThatTheMoveDoesNotBreak) {
  Observe();
  detector_.Record(routed_, kv::KeyRange{"b", "c"});
  detector_.Record(routed_, kv::KeyRange{"b", "d"});  // The destination would own all of it.
  detector_.Record(routed_, kv::KeyRange{"a", "z"});  // It is already rejected.
  detector_.Record(direct_, kv::KeyRange{"a", "b"});
  detector_.Record(direct_, kv::KeyRange{"b1", "a"});
  detector_.Record(direct_, kv::RangeRequest{.key = "a", .range_end = "c"});
  detector_.Record(direct_, kv::Request(kv::CompactRequest()));
  EXPECT_EQ(Observe(), Lines());
}

TEST_F(MoveConflictDetectorTest, CountsSpanningAndDirectUses) {
  Observe();
  const kv::TxnRequest nested{.failure = {kv::PutRequest{.key = "b1"}}};
  detector_.Record(routed_, kv::TxnRequest{.compare = {{.key = "a1"}}, .success = {nested}});
  detector_.Record(
      routed_,
      kv::RangeRequest{.key = "a", .range_end = "c", .sort_target = kv::SortTarget::kValue});
  detector_.Record(direct_, kv::Request(kv::PutRequest{.key = "b2"}));
  detector_.Record(direct_, kv::RangeRequest{.key = "b", .range_end = "d"});
  EXPECT_EQ(Observe(),
            (Lines{"SPANS_BOUNDARY 10.0.0.1 via proxy a1 2", "BYPASSES_BALANCER host b2 2"}));
  EXPECT_EQ(Observe(2), Lines());
}

TEST_F(MoveConflictDetectorTest, FirstResponseWaitsForOpenUses) {
  std::shared_ptr<MoveConflictDetector::Scan> scan;
  const MoveConflictDetector::Source source(&detector_,
                                            [&](const auto& started) { scan = started; });
  EXPECT_EQ(Observe(), Lines{"pending"});
  std::exchange(scan, nullptr)->Record(direct_, {kv::KeyRange{"b", ""}});
  EXPECT_EQ(result_, Lines{"BYPASSES_BALANCER host b 1"});
  EXPECT_EQ(Observe(), Lines{"BYPASSES_BALANCER host b 1"});
}

TEST_F(MoveConflictDetectorTest, BoundsItsMemoryAndStopsWhenIdle) {
  for (size_t id = 1; id <= MoveConflictDetector::kMaxObservations; ++id) Observe(id);
  EXPECT_EQ(Observe(0), Lines{"rejected"});
  for (size_t i = 0; i < MoveConflictDetector::kMaxConflicts + 5; ++i)
    detector_.Record({etcd::Method::kPut, absl::StrCat(i)}, kv::KeyRange{"b", ""});
  EXPECT_EQ(Observe().back(), "BYPASSES_BALANCER other clients b 5");
  now_ += MoveConflictDetector::kIdleTimeout;
  detector_.Record(direct_, kv::KeyRange{"b", ""});
  EXPECT_FALSE(detector_.is_active());
}

}  // namespace
}  // namespace synod::api
