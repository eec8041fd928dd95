#include "services/kv/read/record_pages.h"

#include <algorithm>

#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

class RecordPageReader {
 public:
  RecordPageReader(const Versions& versions, const State& state, const RecordCursor& cursor,
                   size_t max_bytes)
      : versions_(versions), state_(state), cursor_(cursor), max_bytes_(max_bytes) {}

  RecordPage Run() {
    const absl::string_view from = absl::ClippedSubstr(cursor_.next_key, 1);
    const bool has_same_keys =
        cursor_.shard_change_count == (ownership_ == nullptr ? 0 : ownership_->change_count);
    if ((section_ == kMetaSection && ReadMeta(from)) ||
        (section_ == kKeySection && has_same_keys && ReadKeys(from)) ||
        (section_ == kChangeSection && has_same_keys && ReadChanges(from))) {
      page_.next_key = {static_cast<char>(section_ + 1)};
    }
    page_.applied = state_.applied;
    return std::move(page_);
  }

 private:
  using Kind = HistoryRecord::Kind;
  using Scope = RecordCursor::Scope;

  bool IsInKeySection(absl::string_view key, const Version& version) const {
    return version.mod_revision() <= cursor_.compact_revision ||
           version.position < HistoryStartOf(ownership_, key);
  }

  // These methods return true if they have reached the end of their section.

  bool ReadMeta(absl::string_view from) {
    if (state_.applied > cursor_.applied) return false;
    if (state_.applied < cursor_.applied && cursor_.scope != Scope::kUnprovenPage) return false;
    const auto add = [this](absl::string_view key, absl::string_view bytes) {
      return Add(key, std::string(bytes));
    };
    return std::ranges::all_of(PrimaryMetaSpans(), [&](const Span& whole) {
      const Span span = Intersect(whole, {std::string(from), {}});
      return span.empty() || Check(versions_.WalkMeta(span.lower, span.upper, add));
    });
  }

  bool ReadKeys(absl::string_view from) {
    if (cursor_.compact_revision <= 0 && ownership_ == nullptr) return true;
    const bool is_stale =
        last_revision_ < cursor_.compact_revision && cursor_.scope != Scope::kUnprovenPage;
    if (is_stale || last_revision_ < state_.compact_revision) return false;
    Span span{std::string(from), {}};
    if (state_.revision == last_revision_ && !versions_.buckets().SkipDeadBuckets(span))
      return true;
    page_.next_key = section_ + span.lower;
    const auto add = [this](absl::string_view key, Version version) {
      if (!IsInKeySection(key, version)) return true;
      return Inline(key, version, old_values_) && Add(key, EncodeNewest({version, {}}));
    };
    const ReadBound bound = ReadBoundAfter(last_revision_);
    if (cursor_.scope != Scope::kOneKey) return WalkKeys(span, bound, /*key_prefix=*/"", add);
    if (span.lower == from && VisitKey(from, bound, add)) Pass(from);
    return false;
  }

  bool ReadChanges(absl::string_view from) {
    Position start = cursor_.next_change();
    absl::string_view start_key;
    if (!from.empty() && !DecodeHistoryKey(from, &start, &start_key)) return false;
    if (start.revision > cursor_.revision) return true;
    const Position end = ReadBoundAfter(last_revision_);
    const bool is_compacted =
        state_.compact_revision > std::max(cursor_.compact_revision, start.revision - 1);
    if (start >= end || is_compacted || start.revision <= state_.lost_revision) return false;
    const auto add = [&](Position position, absl::string_view key, const HistoryRecord& record) {
      if (!AddChanges(position, key, record, position == start ? start_key : "")) return false;
      // Only deletes share a position, so the next replica does not have to read a put again.
      if (record.kind == Kind::kPut)
        page_.next_key = section_ + HistoryKey({position.revision, position.sub + 1});
      return true;
    };
    if (!Check(versions_.WalkHistory(start, end, add))) return false;
    page_.next_key = section_ + HistoryKey(end);
    return last_revision_ == cursor_.revision;
  }

  // The remaining methods return false once the page has ended.

  bool VisitKey(absl::string_view key, ReadBound bound, VersionVisitor visit) {
    if (section_ == kChangeSection && bound < HistoryStartOf(ownership_, key)) return true;
    has_ended_ |= versions_.buckets().IsUnknown(key);
    return !has_ended_ && Check(WalkLiveKeys(versions_, {key, {}}, {.read_bound = bound}, visit));
  }

  // Visits the live keys. The cursor also passes the dead ones, so that the next replica does not
  // have to read them.
  bool WalkKeys(const Span& span, ReadBound bound, const std::string& key_prefix,
                VersionVisitor visit) {
    return span.empty() ||
           Check(versions_.WalkNewest(
               span.lower, span.upper, [&](absl::string_view key, absl::string_view) {
                 return VisitKey(key, bound, visit) && Pass(key_prefix + std::string(key));
               }));
  }

  // Adds the changes that `record` has made to the keys from `min_key` on.
  bool AddChanges(Position position, absl::string_view key, const HistoryRecord& record,
                  absl::string_view min_key) {
    const bool is_compacted = position.revision == cursor_.compact_revision;
    const auto add_delete = [&](absl::string_view deleted_key, const Version& version) {
      return AddChange(position, deleted_key, {.kind = Kind::kDelete, .replaced = {{version, {}}}});
    };
    if (record.kind == Kind::kDeleteRange) {
      const Span span{std::string(std::max(key, min_key)), std::string(record.upper)};
      if (!is_compacted) return WalkKeys(span, position, HistoryKey(position), add_delete);
      // The deleted keys are unknown, so the record only makes watches fail as compacted.
      if (span.empty()) return true;
      Add(HistoryKey(position, span.lower), EncodeHistory(record));
      page_.next_key =
          section_ + (span.upper.empty() ? HistoryKey({position.revision, position.sub + 1})
                                         : HistoryKey(position, span.upper));
      return !has_ended_;
    }
    if (record.kind == Kind::kDeleteKeys) {
      return Check(WalkDeletedKeys(record, [&](absl::string_view deleted_key) {
        if (deleted_key < min_key) return true;
        if (is_compacted) return add_delete(deleted_key, {});
        return VisitKey(deleted_key, position, add_delete);
      }));
    }
    if (key < min_key) return true;
    if (record.kind == Kind::kDelete || record.written || is_compacted)
      return AddChange(position, key, record);
    return VisitKey(
        key, {position.revision, position.sub + 1}, [&](absl::string_view, const Version& version) {
          return AddChange(position, key, {.replaced = record.replaced, .written = version});
        });
  }

  bool AddChange(Position position, absl::string_view key, const HistoryRecord& stored) {
    if (position < HistoryStartOf(ownership_, key)) return Pass(HistoryKey(position, key));
    HistoryRecord record{.kind = stored.kind};
    if (position.revision > cursor_.compact_revision) {
      record.written = stored.written;
      if (stored.replaced && stored.replaced->dead_since() == Position() &&
          IsInKeySection(key, stored.replaced->version)) {
        record.replaced = stored.replaced;
      }
    }
    return (!record.written || Inline(key, *record.written, new_values_)) &&
           (!record.replaced || Inline(key, record.replaced->version, old_values_)) &&
           Add(HistoryKey(position, key), EncodeHistory(record));
  }

  bool Inline(absl::string_view key, Version& version, ValueReader& values) {
    const absl::Status status = values.FetchLocal(key, &version);
    if (absl::IsDataLoss(status) && cursor_.accepts_lost_value && page_.records.empty() &&
        !version.value_address.empty())
      return true;
    version.value_address = {};
    version.value_position = {};
    return Check(status);
  }

  bool Add(absl::string_view key, std::string bytes) {
    bytes_ += bytes.size();
    page_.records.emplace_back(section_ + std::string(key), std::move(bytes));
    return Pass(key);
  }

  bool Pass(absl::string_view key) {
    page_.next_key = section_ + std::string(key) + '\0';
    bytes_ += key.size();
    has_ended_ = bytes_ >= max_bytes_;
    return !has_ended_;
  }

  bool Check(const absl::Status& status) {
    has_ended_ |= !status.ok();
    return !has_ended_;
  }

  const Versions& versions_;
  const KeyOwnership* const ownership_ = versions_.ownership();
  const State& state_;
  const RecordCursor& cursor_;
  const size_t max_bytes_;
  const char section_ = cursor_.next_key[0];
  const Revision last_revision_ = std::min(state_.revision, cursor_.revision);
  ValueReader new_values_{versions_};
  ValueReader old_values_{versions_};
  RecordPage page_;
  size_t bytes_ = 0;
  bool has_ended_ = false;
};

}  // namespace

Position RecordCursor::next_change() const {
  Position position;
  absl::string_view key;
  if (DecodeHistoryKey(absl::ClippedSubstr(next_key, 1), &position, &key)) return position;
  return {std::max(compact_revision, lost_revision + 1), 0};
}

RecordPage ReadRecordPage(const Versions& versions, const State& state, const RecordCursor& cursor,
                          size_t max_bytes) {
  return RecordPageReader(versions, state, cursor, max_bytes).Run();
}

}  // namespace synod::kv
