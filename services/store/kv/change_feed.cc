#include "services/store/kv/change_feed.h"

#include <algorithm>
#include <limits>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/match.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/time_index.h"

namespace synod::kv {
namespace {

using FeedCursor = store::v1::ChangeCursor;
// The point before the change of a key. Does not own the key.
using FeedPoint = std::pair<Position, absl::string_view>;

constexpr int kMaxBucketsPerChangePage = 256;

// A continuation consists of the sub-revision and the key.
FeedPoint ToFeedPoint(const FeedCursor& cursor) {
  if (cursor.continuation().empty()) return {{cursor.revision() + 1, 0}, ""};
  ByteReader reader(cursor.continuation());
  const auto sub_revision = reader.ReadFixed<uint32_t>();
  return {{cursor.revision() + 1, sub_revision}, reader.remaining()};
}

FeedCursor ToFeedCursor(const FeedPoint& point) {
  const auto& [position, key] = point;
  FeedCursor cursor;
  cursor.set_revision(position.revision - 1);
  if (position.sub == 0 && key.empty()) return cursor;
  AppendFixed(*cursor.mutable_continuation(), position.sub);
  cursor.mutable_continuation()->append(key.data(), key.size());
  return cursor;
}

// Advances `point` past any key without `prefix`, which a cursor must not reveal.
FeedPoint SkipOtherKeys(const FeedPoint& point, absl::string_view prefix) {
  const auto& [position, key] = point;
  if (key.empty() || absl::StartsWith(key, prefix)) return point;
  return key < prefix ? FeedPoint{position, prefix}
                      : FeedPoint{{position.revision, position.sub + 1}, ""};
}

// Approximates the memory that a change occupies, which exceeds its encoded size.
size_t MemoryOfChange(const mvccpb::KeyValue& change) {
  return sizeof(change) + 2 * sizeof(std::string) + change.key().size() + change.value().size();
}

class ChangePageFiller final : public ChangeReader {
 public:
  ChangePageFiller(const shardpb::ChangePageRequest& request, shardpb::ChangePage& page)
      : request_(request), prefix_(request.filter().prefix()), page_(page) {}

  Interest InterestIn(Revision, absl::string_view key, bool) override {
    if (bytes_ > request_.max_bytes()) return Interest::kStop;
    if (absl::StartsWith(key, prefix_)) return Interest::kChange;
    bytes_ += sizeof(mvccpb::KeyValue) + key.size();  // Bounds the work for other keys.
    return Interest::kNone;
  }
  Span KeysOfInterest() const override { return {prefix_, etcd::PrefixEnd(prefix_)}; }
  bool WantsValues() const override { return !request_.has_filter(); }
  bool WantsKeptValues() const override { return !request_.omit_kept_values(); }
  bool StopsBeforeBucket() override { return ++bucket_count_ > kMaxBucketsPerChangePage; }

  void OnChange(const Change& change) override {
    mvccpb::KeyValue& out = *page_.add_changes();
    out.set_key(std::string(change.kv.key));
    if (WantsValues() && !change.is_value_omitted) out.set_value(std::string(change.kv.value));
    out.set_create_revision(change.kv.create_revision);
    out.set_mod_revision(change.kv.mod_revision);
    out.set_version(change.kv.version);
    out.set_lease(change.kv.lease);
    page_.add_sub_revisions(change.version.position.sub);
    page_.add_keeps_value(change.is_value_omitted);
    bytes_ += MemoryOfChange(out);
  }

 private:
  const shardpb::ChangePageRequest& request_;
  const std::string& prefix_;
  shardpb::ChangePage& page_;
  size_t bytes_ = 0;
  int bucket_count_ = 0;
};

class FirstChangeFinder final : public ChangeReader {
 public:
  explicit FirstChangeFinder(absl::string_view prefix) : prefix_(prefix) {}

  Interest InterestIn(Revision, absl::string_view key, bool) override {
    return absl::StartsWith(key, prefix_) ? Interest::kStop : Interest::kNone;
  }
  Span KeysOfInterest() const override { return {prefix_, etcd::PrefixEnd(prefix_)}; }
  void OnChange(const Change&) override {}

 private:
  const std::string prefix_;
};

// Returns the newest view, starting from `view`, whose compaction revision is at most `revision`.
// Falls back to the oldest available view that has reached `min_revision`.
std::shared_ptr<const ReadView> RewindCompactions(const ReadView& view, Revision revision,
                                                  Revision min_revision) {
  std::shared_ptr<const ReadView> result(std::shared_ptr<void>(), &view);  // Not owned.
  while (result->compact_revision() > revision) {
    std::shared_ptr<const ReadView> older = result->BeforeCompaction();
    if (older == nullptr || older->revision() < min_revision) break;
    result = std::move(older);
  }
  return result;
}

// Adds the interval in which each change was made, according to the time index. Zero is unknown.
absl::Status AddTimesToPage(const Versions& versions, shardpb::ChangePage& page) {
  if (page.changes().empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto marks, ListTimeMarksAround(versions, page.changes(0).mod_revision(),
                                                         page.changes().rbegin()->mod_revision()));
  size_t next = 0;
  for (const mvccpb::KeyValue& change : page.changes()) {
    while (next < marks.size() && marks[next].revision < change.mod_revision()) ++next;
    const auto neighbors = absl::MakeSpan(marks).subspan(next == 0 ? 0 : next - 1, 2);
    page.add_earliest_times_ms(LastTimeAtRevision(neighbors, change.mod_revision() - 1));
    page.add_latest_times_ms(next < marks.size() ? marks[next].time_ms : 0);
  }
  return absl::OkStatus();
}

Revision LastFinalRevision(const shardpb::ShardMap& map) {
  Revision final_revision = map.final_revision();
  for (const shardpb::Range& range : map.ranges())
    final_revision = std::max(final_revision, range.final_revision());
  return final_revision;
}

void AddFeedMark(Revision revision, int64_t time_ms, store::v1::ChangesResponse& response) {
  if (time_ms == 0) return;
  store::v1::TimeMark& mark = *response.add_marks();
  mark.set_revision(revision);
  mark.set_time_ms(time_ms);
}

}  // namespace

bool IsValidCursor(const FeedCursor& cursor) {
  if (!cursor.continuation().empty() && cursor.continuation().size() < sizeof(uint32_t))
    return false;
  return cursor.revision() >= 0 && cursor.revision() < std::numeric_limits<Revision>::max();
}

ReadResult<shardpb::ChangePage> ReadChangePage(const ReadView& view,
                                               const shardpb::ChangePageRequest& request,
                                               ReadLimits limits) {
  const Revision after = request.from().revision();
  if (after >= request.last_revision() || request.last_revision() > view.revision())
    return std::unexpected(Error::kFutureRevision);
  const std::shared_ptr<const ReadView> source = RewindCompactions(view, after, after + 1);
  const FeedPoint from = ToFeedPoint(request.from());
  shardpb::ChangePage page;
  const Error error = source->ReadVersions(limits, [&](const Versions& versions) -> absl::Status {
    ChangePageFiller filler(request, page);
    ASSIGN_OR_RETURN(const ChangeCursor end,
                     WalkChanges(versions, {from.first, std::string(from.second)},
                                 std::min(request.last_revision(), source->revision()),
                                 source->compact_revision(), filler));
    *page.mutable_to() =
        ToFeedCursor(SkipOtherKeys({end.position, end.key}, request.filter().prefix()));
    return AddTimesToPage(versions, page);
  });
  if (error != Error::kNone) return std::unexpected(error);
  return page;
}

void MergeChangePages(std::vector<shardpb::ChangePage> pages, size_t max_bytes,
                      store::v1::ChangesResponse& response) {
  struct Entry {
    FeedPoint point;
    mvccpb::KeyValue* change;
    int64_t earliest_ms;
    int64_t latest_ms;
    bool keeps_value;
  };
  SYNOD_CHECK(!pages.empty());
  std::vector<Entry> entries;
  absl::flat_hash_map<Revision, int> shard_counts;
  FeedPoint end = ToFeedPoint(pages.front().to());
  for (shardpb::ChangePage& page : pages) {
    end = std::min(end, ToFeedPoint(page.to()));
    for (int i = 0; i < page.changes_size(); ++i) {
      mvccpb::KeyValue* const change = page.mutable_changes(i);
      if (pages.size() > 1 &&
          (i == 0 || page.changes(i - 1).mod_revision() != change->mod_revision()))
        ++shard_counts[change->mod_revision()];
      entries.push_back(
          {{{change->mod_revision(), page.sub_revisions(i)}, change->key()},
           change,
           page.earliest_times_ms(i),
           page.latest_times_ms(i) != 0 ? page.latest_times_ms(i) : response.time_ms(),
           page.keeps_value(i)});
    }
    std::ranges::inplace_merge(entries, entries.end() - page.changes_size(), std::less(),
                               &Entry::point);
  }
  size_t bytes = 0;
  // The time of a revision comes only from the shards that changed keys in it. Another shard may
  // have been down, and may have reached the revision much later through an alignment.
  int64_t reached_ms = 0;
  for (const auto& [point, change, earliest_ms, latest_ms, keeps_value] : entries) {
    if (bytes > max_bytes) end = std::min(end, point);
    if (point >= end) break;
    bytes += MemoryOfChange(*change);
    if (const auto count = shard_counts.extract(point.first.revision); count && count.mapped() > 1)
      response.add_shared_revisions(point.first.revision);
    response.add_changes()->Swap(change);
    response.add_earliest_times_ms(earliest_ms);
    response.add_latest_times_ms(latest_ms);
    response.add_keeps_value(keeps_value);
    if (latest_ms > reached_ms) AddFeedMark(point.first.revision - 1, reached_ms, response);
    reached_ms = std::max(reached_ms, latest_ms);
  }
  *response.mutable_to() = ToFeedCursor(end);
  AddFeedMark(response.to().revision(), reached_ms, response);
}

ReadResult<Revision> FindFirstChange(const ReadView& view, absl::string_view prefix, Revision after,
                                     Revision through, ReadLimits limits) {
  if (after >= through) return 0;
  Revision first = 0;
  const Error error = view.ReadVersions(limits, [&](const Versions& versions) {
    FirstChangeFinder finder(prefix);
    const auto end =
        WalkChanges(versions, {{after + 1, 0}}, through, view.compact_revision(), finder);
    if (end.ok() && end->position.revision <= through) first = end->position.revision;
    return end.status();
  });
  if (error != Error::kNone) return std::unexpected(error);
  return first;
}

shardpb::ShardMap ShardsWithChanges(const ReadView& root, const std::string& prefix,
                                    Revision after) {
  shardpb::ShardMap result;
  if (root.shard_state() == nullptr) return result;
  const shardpb::ShardMap& map = root.shard_state()->map();
  std::set<absl::string_view> names = {etcd::kRootShard};
  for (const etcd::ShardSegment& segment :
       etcd::SplitAtRanges(map, prefix, etcd::PrefixEnd(prefix))) {
    const shardpb::Range* const range = segment.range;
    if (range == nullptr) continue;
    names.insert(range->owner());
    // The destination of a move may reuse the revisions after the freeze unless it is aligned.
    if (range == etcd::FindMovingRange(map) || after < range->final_revision())
      names.insert(range->other());
  }
  // After a compaction, the map no longer says who owned a range before.
  const bool needs_all = after < std::min(root.compact_revision(), LastFinalRevision(map));
  for (const shardpb::Shard& shard : map.shards()) {
    if (needs_all || names.contains(shard.name())) *result.add_shards() = shard;
  }
  return result;
}

bool HasShardsOf(const shardpb::ShardMap& map, const shardpb::ShardMap& other) {
  return std::all_of(other.shards().begin(), other.shards().end(), [&](const auto& shard) {
    const shardpb::Shard* const found = etcd::FindShard(map, shard.name());
    return found != nullptr && found->uuid() == shard.uuid();
  });
}

// A shard can leave only after its ranges have final revisions below the compaction revision. A
// discarded range gets a final revision above all earlier revisions.
bool MayLackShardHistory(const ReadView& root, Revision revision) {
  if (root.shard_state() == nullptr || revision >= root.compact_revision()) return false;
  const shardpb::ShardMap& map = root.shard_state()->map();
  if (revision >= LastFinalRevision(map)) return false;
  // The map before the compaction lists all shards with such changes, unless a later move has given
  // keys to another shard.
  const std::shared_ptr<const ReadView> older = RewindCompactions(root, revision, 0);
  if (older->compact_revision() > revision || older->shard_state() == nullptr) return true;
  const shardpb::ShardMap& older_map = older->shard_state()->map();
  return older_map.move().id() != map.move().id() || !HasShardsOf(map, older_map);
}

}  // namespace synod::kv
