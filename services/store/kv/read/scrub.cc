#include "services/store/kv/read/scrub.h"

#include <algorithm>
#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

class ScrubStep {
 public:
  ScrubStep(const Versions& versions, RevisionBounds bounds)
      : versions_(versions), bounds_(bounds) {}

  absl::StatusOr<uint64_t> Run(ScrubCursor& cursor) {
    RETURN_IF_ERROR(cursor.last_revision ? ScanHistory(cursor) : ScanNewest(cursor));
    RETURN_IF_ERROR(status_);
    return bytes_;
  }

 private:
  static constexpr int kMaxRecords = 1024;
  static constexpr int kRecordsPerRepair = 128;  // A repair takes a round trip and a sync.
  static constexpr uint64_t kMaxBytes = 4 << 20;

  // Counts one record against the step's limits. Returns false if the step must end.
  bool ChargeRecord() { return ++record_count_ <= kMaxRecords && bytes_ < kMaxBytes; }

  absl::Status ScanNewest(ScrubCursor& cursor) {
    const std::string first_key = std::exchange(cursor.next_key, {});
    RETURN_IF_ERROR(
        versions_.WalkNewest(first_key, {}, [&](absl::string_view key, absl::string_view bytes) {
          if (!ChargeRecord()) {
            cursor.next_key = std::string(key);
            return false;
          }
          if (NewestRecord newest; DecodeNewest(bytes, &newest)) {
            const Deletions* deletions = versions_.buckets().DeletionsAt(key);
            Verify(key, {newest.version, FindDeletionPosition(deletions, newest.version)});
          } else {
            status_ = CorruptRecordError("version record", key);
          }
          return status_.ok();
        }));
    if (cursor.next_key.empty()) cursor.last_revision = bounds_.revision;
    return absl::OkStatus();
  }

  // Every version that is not the newest of its key is the replaced version of one record.
  absl::Status ScanHistory(ScrubCursor& cursor) {
    const Position from = std::max(cursor.next_position, ReadBoundAfter(bounds_.compact_revision));
    const Position to = ReadBoundAfter(*cursor.last_revision);
    cursor.is_done = true;
    if (from >= to) return absl::OkStatus();
    return versions_.WalkHistory(
        from, to, [&](Position position, absl::string_view key, const HistoryRecord& record) {
          // Keys can share a position, and the cursor holds no key, so a step ends only at a new
          // position.
          const bool is_new_position = cursor.next_position != position;
          cursor.next_position = position;
          cursor.is_done = ChargeRecord() || !is_new_position;
          if (cursor.is_done && record.replaced) Verify(key, *record.replaced);
          return cursor.is_done && status_.ok();
        });
  }

  // Skips the versions that are compacted, because garbage collection may have freed their values.
  void Verify(absl::string_view key, VersionLifetime stored) {
    const Position end = stored.dead_since();
    if (stored.version.value_address.empty() ||
        (end != Position() && end.revision <= bounds_.compact_revision))
      return;
    stored.version.value = {};  // Watches do not use the inline copy of a small value.
    bytes_ += stored.version.value_address.size;
    if (values_.FetchLocal(&stored.version).ok()) return;
    record_count_ += kRecordsPerRepair;
    if (absl::Status status = values_.Fetch(key, &stored.version); !IsLostValue(status))
      status_ = std::move(status);
  }

  const Versions& versions_;
  const RevisionBounds bounds_;
  ValueReader values_{versions_, ValueUse::kRead, ValueForm::kStored};
  int record_count_ = 0;
  uint64_t bytes_ = 0;
  absl::Status status_;
};

}  // namespace

absl::StatusOr<uint64_t> ScrubValues(const Versions& versions, RevisionBounds bounds,
                                     ScrubCursor& cursor) {
  return ScrubStep(versions, bounds).Run(cursor);
}

absl::StatusOr<std::string> ReadVersion(const Versions& versions, RevisionBounds bounds,
                                        const VersionId& id, bool repair) {
  absl::StatusOr<std::string> value = absl::NotFoundError("the version does not exist");
  const ReadBound read_bound = std::max({ReadBound{id.position.revision, id.position.sub + 1},
                                         ReadBoundAfter(bounds.compact_revision),
                                         HistoryStartOf(versions.ownership(), id.key)});
  RETURN_IF_ERROR(WalkLiveKeys(
      versions, {id.key, {}}, {.read_bound = read_bound},
      [&](absl::string_view key, Version version) {
        if (version.position != id.position) return false;
        ValueReader reader(versions, ValueUse::kRead, ValueForm::kStored);
        const absl::Status status =
            repair ? reader.Fetch(key, &version) : reader.FetchLocal(&version);
        value = status.ok() ? absl::StatusOr<std::string>(std::string(version.value)) : status;
        return false;
      }));
  return value;
}

}  // namespace synod::kv
