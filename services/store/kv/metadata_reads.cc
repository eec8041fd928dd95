#include "services/store/kv/metadata_reads.h"

#include <string>
#include <utility>

#include "services/store/kv/auth/logins.h"
#include "services/store/kv/dedup/lookup.h"
#include "services/store/kv/shard/command_placement.h"

namespace synod::kv {

ReadResult<std::optional<Result>> FindRetryResult(const ReadView& view, const Command& command) {
  if (!view.is_readable()) return std::unexpected(view.open_error());
  auto retry = FindRetryResult(view.versions(), view.auth(), view.revision(), command);
  if (!retry.ok()) return std::unexpected(view.ToReadError(retry.status()));
  const shardpb::ShardState* const shard = view.shard_state();
  if (retry->has_value()) {
    if (shard != nullptr) AddPlacement(*shard, command.request, (*retry)->result);
    return std::move((*retry)->result);
  }
  // The table does not move with a range, so a previous owner may have executed the write.
  if (shard != nullptr && CheckPlacement(*shard, command) == Error::kRequestIdTooOld) {
    return Result{.error = Error::kRequestIdTooOld, .response = {}, .revision = view.revision()};
  }
  return std::nullopt;
}

ReadResult<int64_t> FindLoginExpiry(const ReadView& view, absl::string_view user,
                                    int64_t signed_expiry) {
  return view.ToReadResult(FindLoginExpiry(view.versions(), user, signed_expiry));
}

ReadResult<BackupRecord> LastBackup(const ReadView& view, BackupKind kind) {
  const char* const key = kind == BackupKind::kAny ? kLastBackupKey : kLastArchiveKey;
  std::string bytes;
  const absl::StatusOr<bool> found = view.versions().GetMeta(key, &bytes);
  if (!found.ok()) return std::unexpected(view.ToReadError(found.status()));
  BackupRecord backup;
  if (*found && !DecodeBackupRecord(bytes, &backup))
    return std::unexpected(view.ToReadError(CorruptRecordError("backup record", key)));
  return backup;
}

int64_t DeadKeysIn(const ReadView& view, KeyRange range, bool is_historical) {
  const Span span = SpanOf(range);
  if (span.empty()) return 0;
  const auto covered = view.versions().buckets().FindCoveredRange(span.lower, span.upper);
  return is_historical ? covered.dead_keys : covered.unskippable_dead_keys;
}

}  // namespace synod::kv
