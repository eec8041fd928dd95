#include "services/sharding/protocol/range_copy.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/store/kv/shard/export.h"

namespace synod::sharding {
namespace {

// Pages grow up to this factor while they cannot hold all changes, so that the copy overtakes the
// writes.
constexpr size_t kMaxPageGrowth = 4;
// A value also counts as lost while the members that have a copy are briefly unreachable.
constexpr absl::Duration kMaxBlockedTime = absl::Seconds(15);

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

  if (export_state_ == ExportState::kPageReady && import_state_ == ImportState::kIdle)
    PassPage(cursor);
  // The next export assumes that the running import will succeed.
  const shardpb::Cursor& from = import_state_ == ImportState::kRunning ? import_end_ : cursor;
  if (IsExportDue(/*is_frozen=*/frozen_revision > 0) && !is_final(from)) Export(from);
  return std::exchange(pending_progress_, Progress::kCopying);
}

bool RangeCopy::IsExportDue(bool is_frozen) const {
  if (export_state_ != ExportState::kIdle) return false;
  const bool has_pause_ended = deps_.local->Now() >= pause_end_;
  if (pace_ == Pace::kStreaming) return has_pause_ended;
  // Writers are waiting during a freeze, so the last changes must be fetched immediately. Any other
  // poll waits for the import, because only then can it show that the copy has caught up.
  return is_frozen || (has_pause_ended && import_state_ == ImportState::kIdle);
}

void RangeCopy::Export(const shardpb::Cursor& from) {
  shardpb::Request request;
  request.mutable_export_page()->set_copy_id(id_);
  request.mutable_export_page()->set_max_bytes(static_cast<uint32_t>(page_bytes_));
  *request.mutable_export_page()->mutable_from() = from;
  source_revision_ = deps_.syncer->StatusOf(source_).revision();
  export_state_ = ExportState::kRunning;
  pause_end_ = {};
  const MonotonicTime deadline = deps_.local->Now() + timeout_;
  deps_.caller->Call(source_.name(), std::move(request), deadline,
                     std::bind_front(&RangeCopy::OnExported, shared_from_this(), deadline));
}

void RangeCopy::OnExported(MonotonicTime deadline, absl::StatusOr<shardpb::Response> response) {
  SYNOD_CHECK(export_state_ == ExportState::kRunning);
  export_state_ = ExportState::kIdle;
  if (!response.ok()) return OnError(response.status(), deadline);
  blocked_since_.reset();
  shardpb::ExportResponse& result = *response->mutable_export_page();
  shardpb::Import& page = *result.mutable_page();
  pace_ = result.is_caught_up() ? Pace::kPolling : Pace::kStreaming;
  if (result.is_compacted()) {
    pending_progress_ = Progress::kCompacted;
    PauseExports();
  } else if (result.is_caught_up()) {
    // During an import, the destination lacks two pages. An unreported failure takes precedence.
    if (import_state_ == ImportState::kIdle && pending_progress_ == Progress::kCopying)
      pending_progress_ = Progress::kCaughtUp;
    PauseExports();
  } else if (page.to().revision() < source_revision_) {
    page_bytes_ = std::min(2 * page_bytes_, kMaxPageGrowth * deps_.local->options.page_bytes);
  }
  if (!result.is_compacted() && !kv::IsSameCursor(page.from(), page.to())) {
    exported_page_ = std::move(page);
    export_state_ = ExportState::kPageReady;
  }
  deps_.wake();
}

void RangeCopy::PassPage(const shardpb::Cursor& cursor) {
  export_state_ = ExportState::kIdle;
  shardpb::Import page = std::move(exported_page_);
  // The cursors differ if the previous import failed, or if another coordinator has imported a
  // page.
  if (kv::IsSameCursor(page.from(), cursor)) Import(std::move(page));
}

void RangeCopy::Import(shardpb::Import page) {
  import_state_ = ImportState::kRunning;
  import_end_ = page.to();
  shardpb::Request request;
  *request.mutable_import_page() = std::move(page);
  const MonotonicTime deadline = deps_.local->Now() + timeout_;
  deps_.caller->Call(destination_.name(), std::move(request), deadline,
                     std::bind_front(&RangeCopy::OnImported, shared_from_this(), deadline));
}

void RangeCopy::OnImported(MonotonicTime deadline,
                           const absl::StatusOr<shardpb::Response>& response) {
  SYNOD_CHECK(import_state_ == ImportState::kRunning);
  import_state_ = ImportState::kIdle;
  if (!response.ok()) return OnError(response.status(), deadline);
  deps_.syncer->OnStatus(destination_, response->status());
  deps_.wake();
}

void RangeCopy::OnError(const absl::Status& error, MonotonicTime deadline) {
  if (deps_.local->Now() >= deadline) timeout_ = std::min(2 * timeout_, kBulkCallTimeout);
  if (absl::IsFailedPrecondition(error) && !blocked_since_) blocked_since_ = deps_.local->Now();
  if (absl::IsOutOfRange(error)) {
    pending_progress_ = Progress::kFailed;
    failure_ = absl::StrCat("the range does not fit into shard ", destination_.name(),
                            "; raise its --quota-backend-bytes");
  } else if (absl::IsFailedPrecondition(error) &&
             deps_.local->Now() >= *blocked_since_ + kMaxBlockedTime) {
    pending_progress_ = Progress::kFailed;
    failure_ = std::string(error.message());
  } else if (!absl::IsAborted(error)) {  // The coordinator handles new maps and alarms itself.
    deps_.local->logger.Warn("failed to copy a page of a range; will retry")
        .With("error", error.message());
  }
  pace_ = Pace::kStreaming;  // This makes the pause apply even during a freeze.
  PauseExports();
}

void RangeCopy::PauseExports() {
  pause_end_ = deps_.local->Now() + kShardRetryDelay;
  deps_.local->tasks.RunAt(pause_end_, deps_.wake);
}

}  // namespace synod::sharding
