// The root's cursor over keys in several shards, at one revision. Range, RangeStream and Snapshot
// all read through it.
//
// The keys are split into segments at the boundaries of the ranges. A segment stays with its shard
// until that shard rejects it, because a pinned view outlasts a move. The scan then waits briefly,
// routes the segment by the current map, and aligns the shards if one of them is behind.
//
// One operation runs at a time. It ends, within the request timeout, in either its `done` callback
// or Options::on_error. Both may destroy the scan, which must not be destroyed earlier.
//
// Thread safety: all methods and callbacks run on the call's event loop.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SHARD_SCAN_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SHARD_SCAN_H_

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "services/api/call/admitted_call.h"
#include "services/replication/interface/sharding.h"
#include "services/sharding/calls/gather_budgets.h"
#include "services/store/kv/model/key_range.h"

namespace synod::sharding {

class ShardScan {
 public:
  using Mode = shardpb::ScanRequest::Mode;
  using Done = std::function<void()>;

  // A revision that covers all writes that were acknowledged before Open().
  static constexpr kv::Revision kAligned = 0;
  // Each shard's newest revision, which requires no quorum.
  static constexpr kv::Revision kUnaligned = -1;

  struct Options {
    kv::Span keys;  // The lower bound must not be empty.
    shardpb::ScanRequest::Options pairs = {};
    MonotonicTime client_deadline = MonotonicTime::InfiniteFuture();
    // Receives an error for the client. OutOfRange means a compacted or future revision.
    std::function<void(const absl::Status&)> on_error;
  };

  struct Segment {
    kv::Span keys;
    std::string shard;
    kv::Revision revision = 0;
    bool is_checked = false;  // The shard has confirmed that it serves the keys.
  };
  using Position = std::deque<Segment>;  // The keys that have not been read, in the scan's order.

  // The pointers must outlive this object.
  ShardScan(const api::AdmittedCall* call, GatherBudgets* budgets, Options options);
  ShardScan(const ShardScan&) = delete;
  ShardScan& operator=(const ShardScan&) = delete;
  ~ShardScan() { ReleasePins(); }

  // Starts or restarts the scan at `revision`, with one call to each shard. `mode` is CHECK or
  // COUNT, which also drops the empty segments.
  void Open(kv::Revision revision, Mode mode, bool pin, Done done);
  // Protects the remaining keys from compactions for a while (see ScanRequest.pin).
  void Pin(Done done);
  // Reads the next page, which may be empty. Precondition: !at_end().
  void Next(Mode mode, int64_t limit, size_t max_bytes,
            std::function<void(shardpb::ScanResponse)> done);

  // These two methods do not wait for the shards. RenewPins() may overlap with an operation.
  void RenewPins();
  void ReleasePins();

  kv::Revision revision() const { return revision_; }  // For kUnaligned, the highest one.
  int64_t key_count() const { return key_count_; }     // The result of COUNT.
  bool at_end() const { return segments_.empty(); }
  const Position& position() const { return segments_; }
  void Seek(Position position) { segments_ = std::move(position); }

 private:
  using Result = absl::StatusOr<shardpb::ScanResponse>;
  using Requests = std::map<std::string, shardpb::Request>;  // By shard.

  cluster::Sharding& sharding() const { return *call_.backend().sharding(); }
  MonotonicTime NewDeadline() const;
  shardpb::Request NewRequest(Mode mode) const;
  // Replaces the segments that are not checked according to the current map.
  void Route();
  void Align(std::function<void(kv::Revision)> done);
  // Adds `segment` to the request for its shard.
  void AddToRequests(const Segment& segment, Mode mode, bool pin, Requests& requests);
  // Sends every segment that is not checked to its shard.
  void CheckSegments(Mode mode, bool pin, Done done);
  void OnSegmentsChecked(const std::map<std::string, Result>& results, Mode mode, bool pin,
                         Done done);
  void ReadPage(shardpb::Request request, std::function<void(shardpb::ScanResponse)> done);
  void Send(const std::string& shard, shardpb::Request request, std::function<void(Result)> done);
  void OnRejected(const std::string& shard, shardpb::ScanResponse::Rejection rejection, Done retry);
  void Fail(const absl::Status& status) const;

  const api::AdmittedCall& call_;
  GatherBudgets& budgets_;
  const Options options_;
  uint64_t id_ = 0;  // Identifies the pinned views. Zero if there are none.
  kv::Revision revision_ = 0;
  int64_t key_count_ = 0;
  Position segments_;
  std::set<std::string> pinned_shards_;
  MonotonicTime deadline_;  // Applies to the current operation.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARD_SCAN_H_
