#include "services/sharding/protocol/range_copy.h"

#include <algorithm>

namespace synod::sharding {
namespace {

// Pages grow up to this factor while they cannot hold all changes, so that the copy overtakes the
// writes.
constexpr size_t kMaxPageGrowth = 4;

bool IsSameCursor(const shardpb::Cursor& a, const shardpb::Cursor& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

}  // namespace

RangeCopy::RangeCopy(Deps deps, const shardpb::ShardMap& map, const shardpb::Range& range)
    : deps_(std::move(deps)),
      id_(range.copy_id()),
      source_(*etcd::FindShard(map, range.owner())),
      destination_(*etcd::FindShard(map, range.other())),
      page_bytes_(deps_.local->options.page_bytes) {}

RangeCopy::Progress RangeCopy::Advance() {
  const kv::Revision frozen_revision = deps_.syncer->StatusOf(source_).frozen_revision();
  const shardpb::Cursor& cursor = deps_.syncer->StatusOf(destination_).copy().cursor();
  const auto is_final = [&](const shardpb::Cursor& end) {
    return end.has_all_keys() && end.revision() == frozen_revision;
  };
  if (is_final(cursor)) return Progress::kComplete;

  if (next_page_ && !import_end_) {
    if (IsSameCursor(next_page_->from(), cursor)) Import();
    next_page_.reset();
  }
  // A copy that has caught up polls the source, except that writers are waiting during a freeze.
  const bool is_paused = deps_.local->Now() < pause_end_;
  const bool is_due =
      was_caught_up_ ? frozen_revision > 0 || (!is_paused && !import_end_) : !is_paused;
  const shardpb::Cursor& from = import_end_ ? *import_end_ : cursor;
  if (is_due && !is_exporting_ && !next_page_ && !is_final(from)) Export(from);
  return std::exchange(pending_progress_, Progress::kCopying);
}

void RangeCopy::Export(const shardpb::Cursor& from) {
  shardpb::Request request;
  request.mutable_export_page()->set_copy_id(id_);
  request.mutable_export_page()->set_max_bytes(static_cast<uint32_t>(page_bytes_));
  *request.mutable_export_page()->mutable_from() = from;
  source_revision_ = deps_.syncer->StatusOf(source_).revision();
  is_exporting_ = true;
  pause_end_ = {};
  const MonotonicTime deadline = deps_.local->Now() + timeout_;
  auto on_response = [this, deadline,
                      self = shared_from_this()](absl::StatusOr<shardpb::Response> response) {
    is_exporting_ = false;
    if (!response.ok()) return OnError(response.status(), deadline);
    OnExported(std::move(*response->mutable_export_page()));
    deps_.wake();
  };
  deps_.caller->Call(source_.name(), std::move(request), deadline, std::move(on_response));
}

void RangeCopy::OnExported(shardpb::ExportResponse response) {
  was_caught_up_ = response.is_caught_up();
  if (response.is_compacted()) {
    pending_progress_ = Progress::kCompacted;
    return Pause();
  }
  shardpb::Import& page = *response.mutable_page();
  if (was_caught_up_) {
    if (!import_end_ && pending_progress_ == Progress::kCopying)
      pending_progress_ = Progress::kCaughtUp;
    Pause();
  } else if (page.to().revision() < source_revision_) {
    page_bytes_ = std::min(2 * page_bytes_, kMaxPageGrowth * deps_.local->options.page_bytes);
  }
  if (!IsSameCursor(page.from(), page.to())) next_page_ = std::move(page);
}

void RangeCopy::Import() {
  import_end_ = next_page_->to();
  shardpb::Request request;
  *request.mutable_import_page() = *std::move(next_page_);
  const MonotonicTime deadline = deps_.local->Now() + timeout_;
  auto on_response = [this, deadline, self = shared_from_this()](
                         const absl::StatusOr<shardpb::Response>& response) {
    import_end_.reset();
    if (!response.ok()) return OnError(response.status(), deadline);
    deps_.syncer->OnStatus(destination_, response->status());
    deps_.wake();
  };
  deps_.caller->Call(destination_.name(), std::move(request), deadline, std::move(on_response));
}

void RangeCopy::OnError(const absl::Status& error, MonotonicTime deadline) {
  if (deps_.local->Now() >= deadline) timeout_ = std::min(2 * timeout_, kBulkCallTimeout);
  if (absl::IsOutOfRange(error)) {
    pending_progress_ = Progress::kNoRoom;
  } else if (!absl::IsAborted(error)) {
    deps_.local->logger.Warn("failed to copy a page of a range; will retry")
        .With("error", error.message());
  }
  was_caught_up_ = false;
  Pause();
}

void RangeCopy::Pause() {
  pause_end_ = deps_.local->Now() + kShardRetryDelay;
  deps_.local->tasks.RunAt(pause_end_, deps_.wake);
}

}  // namespace synod::sharding
