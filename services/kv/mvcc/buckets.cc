#include "services/kv/mvcc/buckets.h"

#include <algorithm>
#include <utility>

#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// The smallest possible key (keys are never empty), and the lower bound of the first bucket. See
// buckets.h for an overview of buckets and deletions.
constexpr absl::string_view kMinKey("\0", 1);

}  // namespace

Position FindDeletionPosition(const Deletions* deletions, const Version& version) {
  if (deletions == nullptr) return Position();
  const auto first_later_deletion =
      std::upper_bound(deletions->begin(), deletions->end(), version.position,
                       [](Position version_position, const Deletion& candidate) {
                         return version_position < candidate.position;
                       });
  const auto deletion =
      std::find_if(first_later_deletion, deletions->end(), [&](const Deletion& candidate) {
        return candidate.lease == 0 || candidate.lease == version.lease;
      });
  return deletion == deletions->end() ? Position() : deletion->position;
}

void Buckets::Totals::Add(const Bucket& bucket, int sign) {
  total_keys += sign * static_cast<int64_t>(bucket.total_keys);
  live_keys += sign * static_cast<int64_t>(bucket.live_keys);
  if (bucket.deletions) deletions += sign * static_cast<int64_t>(bucket.deletions->size());
}

std::shared_ptr<Buckets::Chunk> Buckets::MakeChunk(std::vector<Bucket> buckets) {
  auto chunk = std::make_shared<Chunk>();
  for (const Bucket& bucket : buckets) chunk->totals.Add(bucket, 1);
  chunk->buckets = std::move(buckets);
  return chunk;
}

Buckets::Buckets() {
  std::vector<Bucket> initial_buckets;
  initial_buckets.push_back({.lower = std::make_shared<std::string>(kMinKey)});
  chunks_.push_back(MakeChunk(std::move(initial_buckets)));
}

absl::StatusOr<Buckets> Buckets::Load(const storage::EngineReader& reader) {
  std::vector<Bucket> loaded_buckets;
  const auto it = reader.NewIterator(storage::Column::kMeta, BucketKey(""), BucketKeysEnd());
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    BucketRecord record;
    if (!DecodeBucket(it->value(), &record)) return CorruptRecordError("bucket", it->key());
    Bucket& bucket = loaded_buckets.emplace_back();
    bucket.lower = std::make_shared<std::string>(LowerBoundOfBucket(it->key()));
    bucket.total_keys = record.total_keys;
    bucket.live_keys = record.live_keys;
    if (!record.deletions.empty()) {
      bucket.deletions = std::make_shared<Deletions>(std::move(record.deletions));
    }
  }
  if (!it->status().ok()) return it->status();
  Buckets buckets;
  if (loaded_buckets.empty()) return buckets;
  if (*loaded_buckets.front().lower != kMinKey) return CorruptRecordError("first bucket", kMinKey);
  buckets.chunks_ = {MakeChunk(std::move(loaded_buckets))};
  buckets.totals_ = buckets.chunks_.front()->totals;
  buckets.RebalanceChunk(0);
  return buckets;
}

Buckets::Location Buckets::Locate(absl::string_view key) const {
  const auto precedes = [](absl::string_view target, absl::string_view lower) {
    return target < lower;
  };
  const auto chunk = std::upper_bound(chunks_.begin() + 1, chunks_.end(), key,
                                      [&](absl::string_view target, const auto& candidate) {
                                        return precedes(target, *candidate->buckets.front().lower);
                                      }) -
                     1;
  const std::vector<Bucket>& buckets = (*chunk)->buckets;
  const auto bucket = std::upper_bound(buckets.begin() + 1, buckets.end(), key,
                                       [&](absl::string_view target, const Bucket& candidate) {
                                         return precedes(target, *candidate.lower);
                                       }) -
                      1;
  return {static_cast<size_t>(chunk - chunks_.begin()),
          static_cast<size_t>(bucket - buckets.begin())};
}

Buckets::Location Buckets::Next(Location location) const {
  if (++location.bucket < chunks_[location.chunk]->buckets.size()) return location;
  return {location.chunk + 1, 0};
}

absl::string_view Buckets::UpperBoundOf(Location location) const {
  const Location next = Next(location);
  return AtEnd(next) ? absl::string_view() : absl::string_view(*At(next).lower);
}

const Deletions* Buckets::DeletionsAt(absl::string_view key) const {
  return totals_.deletions == 0 ? nullptr : At(Locate(key)).deletions.get();
}

void Buckets::Visit(absl::string_view lower, absl::string_view upper, bool skip_dead_buckets,
                    absl::FunctionRef<bool(const Segment&)> visit) const {
  Segment segment;
  bool has_segment = false;
  for (Location location = Locate(lower); !AtEnd(location); location = Next(location)) {
    const Bucket& bucket = At(location);
    if (!upper.empty() && *bucket.lower >= upper) break;
    const bool should_skip = skip_dead_buckets && bucket.live_keys == 0;
    // A segment is a run of adjacent buckets that is visited at once. A segment never crosses a
    // chunk boundary. Without that limit, a read that needs only a few keys could iterate over all
    // buckets before `visit` is first called.
    const bool ends_segment =
        should_skip || location.bucket == 0 || segment.deletions || bucket.deletions;
    if (has_segment && ends_segment) {
      if (!visit(segment)) return;
      has_segment = false;
    }
    if (should_skip) continue;
    if (!has_segment) {
      segment = {std::max(lower, absl::string_view(*bucket.lower)), {}, bucket.deletions.get()};
      has_segment = true;
    }
    const absl::string_view end = UpperBoundOf(location);
    segment.upper = upper.empty() || (!end.empty() && end < upper) ? end : upper;
  }
  if (has_segment) visit(segment);
}

Buckets::CoveredRange Buckets::FindCoveredRange(absl::string_view lower,
                                                absl::string_view upper) const {
  Location location = Locate(lower);
  if (*At(location).lower < lower) location = Next(location);
  if (AtEnd(location) || (!upper.empty() && *At(location).lower >= upper)) return {upper, upper};

  const Location end = upper.empty() ? Location{chunks_.size(), 0} : Locate(upper);
  CoveredRange covered{*At(location).lower, AtEnd(end) ? absl::string_view() : *At(end).lower};
  while (location.chunk != end.chunk || location.bucket != end.bucket) {
    const bool covers_whole_chunk = location.bucket == 0 && location.chunk != end.chunk;
    covered.live_keys +=
        covers_whole_chunk ? chunks_[location.chunk]->totals.live_keys : At(location).live_keys;
    location = covers_whole_chunk ? Location{location.chunk + 1, 0} : Next(location);
  }
  return covered;
}

bool Buckets::FindBucketWithDeadKeys(absl::string_view from, Segment* found) const {
  for (Location location = Locate(from); !AtEnd(location);) {
    const Chunk& chunk = *chunks_[location.chunk];
    if (chunk.totals.total_keys == chunk.totals.live_keys) {
      location = {location.chunk + 1, 0};
      continue;
    }
    const Bucket& bucket = At(location);
    if (bucket.total_keys != bucket.live_keys) {
      *found = {*bucket.lower, UpperBoundOf(location), bucket.deletions.get()};
      return true;
    }
    location = Next(location);
  }
  return false;
}

}  // namespace synod::kv
