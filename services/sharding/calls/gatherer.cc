#include "services/sharding/calls/gatherer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/api/call/shard_waits.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/sharding/calls/shard_scan.h"
#include "services/store/kv/read/range.h"

namespace synod::sharding {
namespace {

// A piece ends with the first pair that brings it to this size.
constexpr size_t kGatheredPieceBytes = 1 << 20;

shardpb::ScanRequest::Options ToScanOptions(const kv::RangeRequest& range) {
  shardpb::ScanRequest::Options options;
  options.set_is_descending(range.sort_order == kv::SortOrder::kDescend);
  options.set_keys_only(range.keys_only);
  options.set_min_mod_revision(range.min_mod_revision);
  options.set_max_mod_revision(range.max_mod_revision);
  options.set_min_create_revision(range.min_create_revision);
  options.set_max_create_revision(range.max_create_revision);
  return options;
}

// The methods appear in the order in which they run.
class Gatherer final : public api::ShardedCalls::Task {
 public:
  Gatherer(api::Call* call, GatherBudgets* budgets, kv::RangeRequest range)
      : call_(*call),
        range_(std::move(range)),
        scan_(call, budgets,
              {.keys = kv::SpanOf({range_.key, range_.range_end}),
               .pairs = ToScanOptions(range_),
               .client_deadline = call->deadline().client_deadline(),
               .on_error = [this](const absl::Status& status) { OnError(status); }}),
        piece_permit_(&budgets->pieces(), call->client()) {}

  // Most responses fit in one piece, so views are pinned only once a read turns out to need them.
  void Start() override { OpenScan(/*pin=*/false); }

 private:
  void OpenScan(bool pin) {
    SYNOD_CHECK(!has_sent_) << "a response must not mix two revisions";
    scan_.Open(requested_revision(), shardpb::ScanRequest::COUNT, pin, [this] {
      call_.FillHeader(HeaderRevision(), head_.mutable_header());
      const int64_t count = scan_.key_count();
      remaining_pairs_ = range_.limit > 0 ? std::min(range_.limit, count) : count;
      summary_.set_count(count);
      summary_.set_more(!range_.count_only && remaining_pairs_ < count);
      if (range_.count_only) remaining_pairs_ = 0;
      StartPiece();
    });
  }

  void StartPiece() {
    // As in an unsharded cluster, every message of a stream requires the permission.
    if (const auto view = call_.backend().View();
        has_sent_ && is_stream() && view->auth().enabled()) {
      const absl::Status status =
          call_.authorizer().Authorize(kv::RequiredAccessFor(range_), *view, [] { return false; });
      if (!status.ok()) return Fail(status);
    }
    // A client with many unread responses may not start another one. A response that has begun must
    // continue, because the client may be waiting for it before it reads the others.
    const auto try_acquire = [this] {
      const bool may_fetch =
          has_sent_ || call_.environment().large_reads.HasCapacity(call_.client());
      return may_fetch && piece_permit_.Resize(1);
    };
    Await(try_acquire, [this] { FillPiece(); });
  }

  bool is_stream() const { return call_.method() == etcd::Method::kRangeStream; }
  bool has_all_pairs() const { return remaining_pairs_ <= 0 || scan_.at_end(); }

  kv::Revision requested_revision() const {
    if (range_.revision > 0) return range_.revision;
    return call_.replayed_revision().value_or(ShardScan::kAligned);
  }

  // As in etcd, a read of a past revision reports the current revision in its header.
  kv::Revision HeaderRevision() const {
    if (range_.revision <= 0) return scan_.revision();
    if (call_.replayed_revision().has_value()) return *call_.replayed_revision();
    return std::max(scan_.revision(), call_.backend().View()->revision());
  }

  void Await(std::function<bool()> try_acquire, std::function<void()> next) {
    api::AwaitResource(call_, call_.deadline().client_deadline(), std::move(try_acquire),
                       [this, next](bool is_acquired) {
                         if (is_acquired) return next();
                         Fail(call_.cancelled() ? api::ToStatus(kv::Error::kCancelled)
                                                : api::ToStatus(group::Failure::kOverloaded));
                       });
  }

  void FillPiece() {
    SYNOD_CHECK(piece_permit_.charged_bytes() == 1) << "the piece is not covered by a budget";
    if (has_all_pairs() || piece_.size() >= kGatheredPieceBytes) return OnPieceFilled();
    scan_.Next(shardpb::ScanRequest::PAIRS, remaining_pairs_, kGatheredPieceBytes - piece_.size(),
               [this](const shardpb::ScanResponse& page) {
                 piece_ += page.pairs();
                 remaining_pairs_ -= page.pair_count();
                 FillPiece();
               });
  }

  void OnPieceFilled() {
    if (is_stream()) return SendStreamMessage();
    if (has_sent_) return SendPartOfMessage("");
    unsent_pair_bytes_ = piece_.size();
    const auto measure = [this] {
      second_piece_ = scan_.position();
      Measure(remaining_pairs_);
    };
    if (has_all_pairs()) return measure();
    // A message cannot start again once its length is sent, so it must outlast a compaction.
    scan_.Pin(measure);
  }

  // Adds the size of up to `pair_count` further pairs.
  void Measure(int64_t pair_count) {
    if (pair_count <= 0 || scan_.at_end() || unsent_pair_bytes_ > kMaxGrpcMessageBytes) {
      remaining_pairs_ -= pair_count;
      return DetermineMore();
    }
    scan_.Next(shardpb::ScanRequest::MEASURE, pair_count, kMaxGrpcMessageBytes,
               [this, pair_count](const shardpb::ScanResponse& page) {
                 unsent_pair_bytes_ += page.pair_bytes();
                 Measure(pair_count - page.pair_count());
               });
  }

  // The count ignores the filters, so with filters, `more` requires another matching pair.
  void DetermineMore() {
    if (!summary_.more() || !kv::HasRevisionFilters(range_)) return BeginMessage();
    if (scan_.at_end()) {
      summary_.set_more(false);
      return BeginMessage();
    }
    scan_.Next(shardpb::ScanRequest::MEASURE, /*limit=*/1, kMaxGrpcMessageBytes,
               [this](const shardpb::ScanResponse& page) {
                 if (page.pair_count() > 0) return BeginMessage();
                 DetermineMore();
               });
  }

  // The layout is that of KvResponse, which may serve a replay after a move.
  void BeginMessage() {
    const size_t bytes = head_.ByteSizeLong() + unsent_pair_bytes_ + summary_.ByteSizeLong();
    if (bytes > kMaxGrpcMessageBytes) {
      call_.RecordLimit(Limit::kResponseSize);
      return Fail(api::ResponseTooLargeError(kMaxGrpcMessageBytes + 1));
    }
    scan_.Seek(std::move(second_piece_));
    std::string prefix;
    AddGrpcPrefix(bytes, prefix);
    SendPartOfMessage(prefix + head_.SerializeAsString());
  }

  void SendPartOfMessage(const std::string& prefix) {
    // Both passes read the same revision, so they can differ only if a store is damaged.
    if (has_all_pairs() ? piece_.size() != unsent_pair_bytes_ : piece_.size() >= unsent_pair_bytes_)
      return Fail(api::UnreadableError(""));
    unsent_pair_bytes_ -= piece_.size();
    piece_ = absl::StrCat(prefix, piece_, has_all_pairs() ? summary_.SerializeAsString() : "");
    SendPiece();
  }

  void SendStreamMessage() {
    if (has_all_pairs())
      piece_ = absl::StrCat(head_.SerializeAsString(), piece_, summary_.SerializeAsString());
    const std::string field = api::MessageFieldPrefix(
        etcdserverpb::RangeStreamResponse::kRangeResponseFieldNumber, piece_.size());
    std::string prefix;
    AddGrpcPrefix(field.size() + piece_.size(), prefix);
    piece_ = absl::StrCat(prefix, field, piece_);
    SendPiece();
  }

  void SendPiece() {
    const auto send = [this] {
      piece_permit_.Resize(0);
      const bool is_replayable = is_stream() || piece_.size() >= api::kMinReplayableBytes;
      if (!has_sent_ && is_replayable) call_.AnnounceOrigin(head_.header());
      has_sent_ = true;
      call_.set_mid_message(!is_stream() && !has_all_pairs());
      if (!has_all_pairs())
        return call_.SendChunk(std::exchange(piece_, {}), [this] { StartPiece(); });
      scan_.ReleasePins();
      call_.CompleteWith(std::exchange(piece_, {}), head_.header().revision());
    };
    Await([this] { return call_.ReserveResponseMemory(piece_.size()); }, send);
  }

  // A read of the current state starts again if a compaction overtakes it.
  void OnError(const absl::Status& status) {
    if (!absl::IsOutOfRange(status) || has_sent_ || requested_revision() != ShardScan::kAligned)
      return Fail(status);
    DropPiece();
    OpenScan(/*pin=*/true);
  }

  void Fail(const absl::Status& status) {
    DropPiece();
    scan_.ReleasePins();
    call_.Fail(status);
  }

  void DropPiece() {
    std::string().swap(piece_);
    piece_permit_.Resize(0);
  }

  api::Call& call_;
  const kv::RangeRequest range_;
  ShardScan scan_;
  // The fields that precede and follow the pairs.
  etcdserverpb::RangeResponse head_;
  etcdserverpb::RangeResponse summary_;
  int64_t remaining_pairs_ = 0;  // The number of pairs that may still be fetched.
  MemoryShare piece_permit_;     // Held until `piece_` is charged to the response budget.
  std::string piece_;
  bool has_sent_ = false;

  // Used only by Range.
  size_t unsent_pair_bytes_ = 0;
  ShardScan::Position second_piece_;  // Where to continue after measuring.
};

}  // namespace

std::unique_ptr<api::ShardedCalls::Task> NewGatherer(api::Call* call, GatherBudgets* budgets,
                                                     kv::RangeRequest range) {
  SYNOD_CHECK(range.sort_target == kv::SortTarget::kKey);
  return std::make_unique<Gatherer>(call, budgets, std::move(range));
}

}  // namespace synod::sharding
