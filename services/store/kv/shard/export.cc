#include "services/store/kv/shard/export.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>

#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/shard/import_key.h"

namespace synod::kv {
namespace {

// Collects the last version of each key in a page.
class PageExporter final : private ChangeReader {
 public:
  PageExporter(const Versions& versions, const Span& range, Revision last_revision,
               shardpb::Cursor& cursor)
      : versions_(versions), range_(range), last_revision_(last_revision), cursor_(cursor) {}

  // Advances the cursor through the history.
  absl::Status AddChanges(size_t max_bytes) {
    SetBudget(max_bytes);
    copied_ = Intersect(range_, {"", cursor_.has_all_keys() ? "" : cursor_.next_key()});
    started_revision_ = next_change().revision;
    ChangeCursor end{ReadBoundAfter(last_revision_)};
    if (HasCopiedKeys(cursor_) && next_change() < end.position) {
      // The caller has checked that nothing after the cursor's revision is compacted.
      ASSIGN_OR_RETURN(end,
                       WalkChanges(versions_, {next_change(), cursor_.change_key()}, last_revision_,
                                   /*compact_revision=*/cursor_.revision(), *this));
    }
    // Prefer a cursor between two revisions, at which the copy equals a past state of the source.
    if (end.position.revision > started_revision_) end = {{end.position.revision, 0}};
    // AddKeys() reads further keys as they were before `end.position`. The next page must not skip
    // their changes at that position, even if this walk has passed them.
    if (!cursor_.has_all_keys()) end.key = std::min(end.key, cursor_.next_key());
    cursor_.set_revision(end.position.revision - 1);
    cursor_.set_sub_revision(end.position.sub);
    cursor_.set_change_key(end.key);
    return absl::OkStatus();
  }

  // Advances the cursor through the keys.
  absl::Status AddKeys(size_t max_bytes) {
    if (cursor_.has_all_keys()) return absl::OkStatus();
    SetBudget(max_bytes);
    const ReadOptions options{cursor_.revision() == last_revision_ ? kNewest : next_change()};
    std::optional<std::string> stop_key;
    const auto has_room_for = [&](absl::string_view key) {
      if (!stop_key && must_stop()) stop_key.emplace(key);
      return !stop_key;
    };
    const auto add = [&](absl::string_view key, const Version& version) {
      if (!has_room_for(key)) return false;
      Add(key, version);
      return true;
    };
    // Reading one bucket at a time lets the page end among deleted keys, which `add` never sees.
    Span span = Intersect(range_, {cursor_.next_key(), ""});
    while (!span.empty() && has_room_for(span.lower)) {
      const Span bucket = Intersect(span, versions_.buckets().SpanAt(span.lower));
      RETURN_IF_ERROR(WalkLiveKeysInSpan(versions_, bucket, options, add));
      remaining_records_ -= kRecordsPerBucket;
      if (bucket.upper.empty()) break;
      span.lower = bucket.upper;
    }
    cursor_.set_has_all_keys(!stop_key);
    cursor_.set_next_key(stop_key.value_or(""));
    return absl::OkStatus();
  }

  // Reads the values last, so that those that were replaced within the page are never read.
  absl::Status Finish(shardpb::Import& page) {
    for (auto& [key, entry] : entries_) {
      Version& version = entry.version;
      RETURN_IF_ERROR(values_.Fetch(key, &version));
      *page.add_keys() = ToImportKey(key, version);
    }
    return absl::OkStatus();
  }

  size_t bytes() const { return bytes_; }

 private:
  // Bounds the time spent on deleted keys and on the history of other keys.
  static constexpr int kMaxRecords = 64 << 10;
  static constexpr int kRecordsPerBucket = 256;
  static constexpr size_t kEntryOverheadBytes = 64;

  struct Entry {
    Version version;
    std::string inline_value;  // Backs `version.value`.
    size_t bytes = 0;
  };

  void SetBudget(size_t additional_bytes) {
    max_bytes_ = bytes_ + std::max<size_t>(additional_bytes, 1);
    remaining_records_ = kMaxRecords;
  }
  bool must_stop() const { return bytes_ >= max_bytes_ || remaining_records_ <= 0; }
  Position next_change() const { return {cursor_.revision() + 1, cursor_.sub_revision()}; }

  Span KeysOfInterest() const override { return copied_; }
  bool WantsValues() const override { return false; }  // See Finish().
  void OnChange(const Change& change) override { Add(change.kv.key, change.version); }

  Interest InterestIn(Revision revision, absl::string_view key, bool) override {
    if (must_stop()) return Interest::kStop;
    started_revision_ = revision;
    --remaining_records_;
    return copied_.Contains(key) ? Interest::kChange : Interest::kNone;
  }

  bool StopsBeforeBucket() override {
    remaining_records_ -= kRecordsPerBucket;
    return must_stop();
  }

  // Replaces any earlier change of `key`.
  void Add(absl::string_view key, Version version) {
    Entry& entry = entries_[std::string(key)];
    bytes_ -= entry.bytes;
    entry = {version, std::string(version.value),
             kEntryOverheadBytes + key.size() + version.value_size()};
    entry.version.value = entry.inline_value;
    bytes_ += entry.bytes;
  }

  const Versions& versions_;
  const Span& range_;
  const Revision last_revision_;
  shardpb::Cursor& cursor_;
  Span copied_;                    // The keys that the destination has before this page.
  Revision started_revision_ = 0;  // No change of a later revision has been examined.
  ValueReader values_{versions_, ValueUse::kRead};
  std::map<std::string, Entry> entries_;
  size_t bytes_ = 0;
  size_t max_bytes_ = 0;
  int remaining_records_ = 0;
};

}  // namespace

absl::Status FillExportPage(const Versions& versions, const Span& range, Revision last_revision,
                            size_t max_bytes, shardpb::Import& page) {
  SYNOD_CHECK(page.from().revision() <= last_revision);
  *page.mutable_to() = page.from();
  PageExporter exporter(versions, range, last_revision, *page.mutable_to());
  RETURN_IF_ERROR(exporter.AddChanges(max_bytes));
  const size_t unused_bytes = max_bytes - std::min(max_bytes, exporter.bytes());
  RETURN_IF_ERROR(exporter.AddKeys(std::max(unused_bytes, max_bytes / 4)));
  return exporter.Finish(page);
}

}  // namespace synod::kv
