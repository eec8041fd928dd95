#include "services/store/kv/shard/export.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/shard/import_key.h"

namespace synod::kv {
namespace {

class PageExporter {
 public:
  PageExporter(const Versions& versions, const Span& range, Revision last_revision,
               shardpb::Cursor& cursor)
      : versions_(versions), range_(range), last_revision_(last_revision), cursor_(cursor) {}

  // Advances the cursor through the history.
  absl::Status AddChanges(size_t max_bytes) {
    SetBudget(max_bytes);
    const Position start = next_change();
    const Span copied = Intersect(range_, {"", cursor_.has_all_keys() ? "" : cursor_.next_key()});
    const Span remaining_at_start = Intersect(copied, {cursor_.change_key(), ""});
    const Position end = ReadBoundAfter(last_revision_);
    SetNextChange(end, "");
    if (!HasCopiedKeys(cursor_) || start >= end) return absl::OkStatus();

    Position previous = start;
    const auto visit = [&](Position position, absl::string_view key, const HistoryRecord& record) {
      // Within a position, the page may end only at a copied key. The keys that AddKeys() reads are
      // then unaffected by the part of the position that has been exported.
      if (std::exchange(previous, position) != position && is_full()) {
        stop_key_ = "";
      } else {
        AddRecord(position, key, record, position == start ? remaining_at_start : copied);
        if (position != start) remaining_records_ -= record.keys.empty() ? 1 : kRecordsPerBucket;
      }
      if (stop_key_) SetNextChange(position, *stop_key_);
      return !has_stopped();
    };
    RETURN_IF_ERROR(versions_.WalkHistory(start, end, visit));
    return status_;
  }

  // Advances the cursor through the keys.
  absl::Status AddKeys(size_t max_bytes) {
    if (cursor_.has_all_keys()) return absl::OkStatus();
    SetBudget(max_bytes);
    WalkBuckets(
        Intersect(range_, {cursor_.next_key(), ""}),
        {.read_bound = cursor_.revision() == last_revision_ ? kNewest : next_change()},
        [this](absl::string_view key, const Version& version) { return Add(key, version); });
    cursor_.set_has_all_keys(!stop_key_);
    cursor_.set_next_key(stop_key_.value_or(""));
    return status_;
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
  // Bounds the time spent on deleted keys and on the history of other keys. A list of deleted keys
  // counts like a bucket.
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
    stop_key_.reset();
  }
  bool is_full() const { return bytes_ >= max_bytes_ || remaining_records_ <= 0; }
  bool has_stopped() const { return stop_key_ || !status_.ok(); }

  Position next_change() const { return {cursor_.revision() + 1, cursor_.sub_revision()}; }
  void SetNextChange(Position position, const std::string& key) {
    cursor_.set_revision(position.revision - 1);
    cursor_.set_sub_revision(position.sub);
    cursor_.set_change_key(key);
  }

  // Adds the changes that `record` has made in `span`.
  void AddRecord(Position position, absl::string_view key, const HistoryRecord& record,
                 const Span& span) {
    const auto is_in_span = [&span](absl::string_view candidate) {
      return candidate >= span.lower && (span.upper.empty() || candidate < span.upper);
    };
    const auto add_delete = [&](absl::string_view deleted_key) {
      return !is_in_span(deleted_key) || Add(deleted_key, {.position = position});
    };
    switch (record.kind) {
      case HistoryRecord::Kind::kPut:
        if (is_in_span(key)) {
          Version version = *record.written;
          version.position = position;
          Add(key, version);
        }
        break;
      case HistoryRecord::Kind::kDelete:
        add_delete(key);
        break;
      case HistoryRecord::Kind::kDeleteKeys:
        if (record.upper > span.lower) status_.Update(WalkDeletedKeys(record, add_delete));
        break;
      case HistoryRecord::Kind::kDeleteRange:
        WalkBuckets(Intersect(span, {std::string(key), std::string(record.upper)}),
                    {.read_bound = position}, [&](absl::string_view deleted_key, const Version&) {
                      return add_delete(deleted_key);
                    });
        break;
    }
  }

  // Like WalkLiveKeysInSpan(), but can also stop among deleted keys.
  void WalkBuckets(Span span, const ReadOptions& options, VersionVisitor visit) {
    while (!span.empty() && HasRoomFor(span.lower)) {
      const Span bucket = Intersect(span, versions_.buckets().SpanAt(span.lower));
      status_.Update(WalkLiveKeysInSpan(versions_, bucket, options, visit));
      remaining_records_ -= kRecordsPerBucket;
      if (bucket.upper.empty()) break;
      span.lower = bucket.upper;
    }
  }

  // Stops before `key` if the budget is exhausted.
  bool HasRoomFor(absl::string_view key) {
    if (!stop_key_ && is_full()) stop_key_.emplace(key);
    return !has_stopped();
  }

  // Replaces any earlier change of `key`. Returns false if the walk must end.
  bool Add(absl::string_view key, Version version) {
    if (!HasRoomFor(key)) return false;
    Entry& entry = entries_[std::string(key)];
    bytes_ -= entry.bytes;
    entry = {version, std::string(version.value),
             kEntryOverheadBytes + key.size() + version.value_size()};
    entry.version.value = entry.inline_value;
    bytes_ += entry.bytes;
    return true;
  }

  const Versions& versions_;
  const Span& range_;
  const Revision last_revision_;
  shardpb::Cursor& cursor_;
  ValueReader values_{versions_, ValueUse::kRead};
  std::map<std::string, Entry> entries_;
  size_t bytes_ = 0;
  size_t max_bytes_ = 0;
  int remaining_records_ = 0;
  std::optional<std::string> stop_key_;  // The first key that the current walk has not covered.
  absl::Status status_;
};

}  // namespace

absl::Status FillExportPage(const Versions& versions, const Span& range, Revision last_revision,
                            size_t max_bytes, shardpb::Import& page) {
  *page.mutable_to() = page.from();
  PageExporter exporter(versions, range, last_revision, *page.mutable_to());
  RETURN_IF_ERROR(exporter.AddChanges(max_bytes));
  const size_t unused_bytes = max_bytes - std::min(max_bytes, exporter.bytes());
  RETURN_IF_ERROR(exporter.AddKeys(std::max(unused_bytes, max_bytes / 4)));
  return exporter.Finish(page);
}

}  // namespace synod::kv
