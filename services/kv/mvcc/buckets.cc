#include "services/kv/mvcc/buckets.h"

#include <algorithm>
#include <utility>

#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// The smallest possible key, because keys are never empty.
constexpr absl::string_view kMinKey("\0", 1);

}  // namespace

Position DeletedAfter(const Deletions* deletions, const Version& version) {
  if (deletions == nullptr) return Position();
  const auto later = std::upper_bound(
      deletions->begin(), deletions->end(), version.position,
      [](Position written, const Deletion& candidate) { return written < candidate.position; });
  const auto deletion = std::find_if(later, deletions->end(), [&](const Deletion& candidate) {
    return candidate.lease == 0 || candidate.lease == version.lease;
  });
  return deletion == deletions->end() ? Position() : deletion->position;
}

void Buckets::Totals::Add(const Bucket& bucket, int sign) {
  keys += sign * static_cast<int64_t>(bucket.keys);
  live += sign * static_cast<int64_t>(bucket.live);
  if (bucket.deletions) deletions += sign * static_cast<int64_t>(bucket.deletions->size());
}

std::shared_ptr<Buckets::Chunk> Buckets::MakeChunk(std::vector<Bucket> buckets) {
  auto chunk = std::make_shared<Chunk>();
  for (const Bucket& bucket : buckets) chunk->totals.Add(bucket, 1);
  chunk->buckets = std::move(buckets);
  return chunk;
}

Buckets::Buckets() {
  std::vector<Bucket> first;
  first.push_back({.lower = std::make_shared<std::string>(kMinKey)});
  chunks_.push_back(MakeChunk(std::move(first)));
}

absl::StatusOr<Buckets> Buckets::Load(const storage::EngineReader& reader) {
  std::vector<Bucket> loaded;
  const auto it = reader.NewIterator(storage::Column::kMeta, BucketKey(""), BucketKeysEnd());
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    BucketRecord record;
    if (!DecodeBucket(it->value(), &record)) return CorruptRecordError("bucket", it->key());
    Bucket& bucket = loaded.emplace_back();
    bucket.lower = std::make_shared<std::string>(LowerBoundOfBucket(it->key()));
    bucket.keys = record.keys;
    bucket.live = record.live;
    if (!record.deletions.empty()) {
      bucket.deletions = std::make_shared<Deletions>(std::move(record.deletions));
    }
  }
  if (!it->status().ok()) return it->status();
  Buckets buckets;
  if (loaded.empty()) return buckets;
  if (*loaded.front().lower != kMinKey) return CorruptRecordError("first bucket", kMinKey);
  buckets.chunks_ = {MakeChunk(std::move(loaded))};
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

void Buckets::Visit(absl::string_view lower, absl::string_view upper, bool only_live,
                    absl::FunctionRef<bool(const Segment&)> visit) const {
  Segment segment;
  bool open = false;
  for (Location at = Locate(lower); !AtEnd(at); at = Next(at)) {
    const Bucket& bucket = At(at);
    if (!upper.empty() && *bucket.lower >= upper) break;
    const bool skipped = only_live && bucket.live == 0;
    // A segment also ends at a chunk boundary, so that a short read does not scan all buckets.
    const bool ends = skipped || at.bucket == 0 || segment.deletions || bucket.deletions;
    if (open && ends) {
      if (!visit(segment)) return;
      open = false;
    }
    if (skipped) continue;
    if (!open) {
      segment = {std::max(lower, absl::string_view(*bucket.lower)), {}, bucket.deletions.get()};
      open = true;
    }
    const absl::string_view end = UpperBoundOf(at);
    segment.upper = upper.empty() || (!end.empty() && end < upper) ? end : upper;
  }
  if (open) visit(segment);
}

Buckets::CoveredRange Buckets::FindCovered(absl::string_view lower, absl::string_view upper) const {
  Location at = Locate(lower);
  if (*At(at).lower < lower) at = Next(at);
  if (AtEnd(at) || (!upper.empty() && *At(at).lower >= upper)) return {upper, upper};

  const Location end = upper.empty() ? Location{chunks_.size(), 0} : Locate(upper);
  CoveredRange covered{*At(at).lower, AtEnd(end) ? absl::string_view() : *At(end).lower};
  while (at.chunk != end.chunk || at.bucket != end.bucket) {
    const bool whole_chunk = at.bucket == 0 && at.chunk != end.chunk;
    covered.live += whole_chunk ? chunks_[at.chunk]->totals.live : At(at).live;
    at = whole_chunk ? Location{at.chunk + 1, 0} : Next(at);
  }
  return covered;
}

bool Buckets::FindWithDeadKeys(absl::string_view from, Segment* found) const {
  for (Location at = Locate(from); !AtEnd(at);) {
    const Chunk& chunk = *chunks_[at.chunk];
    if (chunk.totals.keys == chunk.totals.live) {
      at = {at.chunk + 1, 0};
      continue;
    }
    const Bucket& bucket = At(at);
    if (bucket.keys != bucket.live) {
      *found = {*bucket.lower, UpperBoundOf(at), bucket.deletions.get()};
      return true;
    }
    at = Next(at);
  }
  return false;
}

}  // namespace synod::kv
