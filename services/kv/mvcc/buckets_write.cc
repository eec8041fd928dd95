// The mutators of Buckets. The read-only methods are in buckets.cc.
#include <algorithm>
#include <utility>

#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

constexpr size_t kChunkBuckets = 64;

// Returns a copy of `deletions` in which the deletion at `position` has one key fewer. Drops
// deletions that have no keys left, and returns null if none remains.
std::shared_ptr<const Deletions> DecrementDeletion(const Deletions& deletions, Position position) {
  Deletions remaining;
  for (const Deletion& deletion : deletions) {
    const uint32_t keys = deletion.keys - (deletion.position == position ? 1 : 0);
    if (keys > 0) remaining.push_back({deletion.position, keys, deletion.lease});
  }
  return remaining.empty() ? nullptr : std::make_shared<const Deletions>(std::move(remaining));
}

}  // namespace

std::shared_ptr<const Buckets> Buckets::Freeze() {
  for (const std::shared_ptr<Chunk>& chunk : chunks_) {
    if (!chunk->frozen) chunk->frozen = true;
  }
  undo_.clear();
  return std::make_shared<const Buckets>(*this);
}

Buckets::Chunk& Buckets::MutableChunk(size_t chunk) {
  std::shared_ptr<Chunk>& owned = chunks_[chunk];
  if (owned->frozen) {
    owned = std::make_shared<Chunk>(*owned);
    owned->frozen = false;
  }
  return *owned;
}

void Buckets::Set(Location location, Bucket bucket) {
  Chunk& chunk = MutableChunk(location.chunk);
  Bucket& old = chunk.buckets[location.bucket];
  for (Totals* totals : {&chunk.totals, &totals_}) {
    totals->Add(old, -1);
    totals->Add(bucket, 1);
  }
  bucket.changed = chunk.changed = changed_ = true;
  old = std::move(bucket);
}

void Buckets::Update(absl::string_view key, const Version* before, const Version* after) {
  const bool was_live = before != nullptr && before->live();
  const bool is_live = after != nullptr && after->live();
  if (was_live && is_live && totals_.deletions == 0) return;

  const Location location = Locate(key);
  Bucket bucket = At(location);
  const Position deleted_at = was_live ? DeletedAfter(bucket.deletions.get(), *before) : Position();
  if (was_live && is_live && deleted_at == Position()) return;
  if (deleted_at != Position()) {
    bucket.deletions = DecrementDeletion(*bucket.deletions, deleted_at);
  } else if (was_live) {
    --bucket.live;
  }
  if (before != nullptr) --bucket.keys;
  if (after != nullptr) ++bucket.keys;
  if (is_live) ++bucket.live;
  undo_.push_back({At(location)});
  Set(location, std::move(bucket));
}

absl::Status Buckets::SplitAt(const Versions& versions, absl::string_view key) {
  const Location location = Locate(key);
  if (*At(location).lower == key) return absl::OkStatus();
  std::vector<Bucket> parts;
  const absl::Status status =
      Split(versions, {.at = key}, At(location), UpperBoundOf(location), parts);
  if (!status.ok()) return status;
  const Bucket empty{.lower = parts.back().lower};
  undo_.push_back({At(location)});
  undo_.push_back({empty, /*absent=*/true});
  std::vector<Bucket>& buckets = MutableChunk(location.chunk).buckets;
  buckets.insert(buckets.begin() + static_cast<ptrdiff_t>(location.bucket) + 1, empty);
  Set(location, std::move(parts.front()));
  Set(Next(location), std::move(parts.back()));
  return absl::OkStatus();
}

void Buckets::Delete(const CoveredRange& covered, Position position) {
  for (Location at = Locate(covered.lower); !AtEnd(at) && *At(at).lower != covered.upper;
       at = Next(at)) {
    if (At(at).live > 0) AddDeletion(at, {position, At(at).live});
  }
}

void Buckets::DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys,
                              Position position) {
  while (!keys.empty()) {
    const Location location = Locate(keys.front());
    const absl::string_view upper = UpperBoundOf(location);
    const auto end = upper.empty() ? keys.end() : std::lower_bound(keys.begin(), keys.end(), upper);
    const auto count = static_cast<uint32_t>(end - keys.begin());
    AddDeletion(location, {position, count, lease});
    keys.remove_prefix(count);
  }
}

void Buckets::AddDeletion(Location location, const Deletion& deletion) {
  Bucket bucket = At(location);
  Deletions deletions = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
  deletions.push_back(deletion);
  bucket.deletions = std::make_shared<const Deletions>(std::move(deletions));
  bucket.live -= deletion.keys;
  undo_.push_back({At(location)});
  Set(location, std::move(bucket));
}

void Buckets::Undo() {
  for (auto old = undo_.rbegin(); old != undo_.rend(); ++old) {
    const Location location = Locate(*old->bucket.lower);
    Set(location, old->bucket);
    if (!old->absent) continue;
    std::vector<Bucket>& buckets = MutableChunk(location.chunk).buckets;
    buckets.erase(buckets.begin() + static_cast<ptrdiff_t>(location.bucket));
  }
  undo_.clear();
}

absl::Status Buckets::Write(const Versions& versions, uint32_t max_keys,
                            storage::EngineBatch& batch) {
  undo_.clear();
  changed_ = false;
  // Iterate backward, so that splitting a chunk does not shift the unvisited chunks.
  for (size_t chunk = chunks_.size(); chunk-- > 0;) {
    if (!chunks_[chunk]->changed) continue;
    const absl::Status status = RebalanceBuckets(versions, max_keys, chunk, batch);
    if (!status.ok()) return status;
    RebalanceChunk(chunk);
  }
  return absl::OkStatus();
}

// Splits and merges the buckets of one chunk, and adds the modified buckets to `batch`.
absl::Status Buckets::RebalanceBuckets(const Versions& versions, uint32_t max_keys, size_t chunk,
                                       storage::EngineBatch& batch) {
  const auto can_merge = [max_keys](const Bucket& a, const Bucket& b) {
    return (a.changed || b.changed) && !a.deletions && !b.deletions &&
           a.keys + b.keys <= max_keys / 2;
  };
  std::vector<Bucket>& buckets = chunks_[chunk]->buckets;
  std::vector<Bucket> balanced;
  balanced.reserve(buckets.size());
  for (size_t i = 0; i < buckets.size(); ++i) {
    Bucket& bucket = buckets[i];
    if (bucket.keys > max_keys) {
      const SplitPoints equal_parts{.every = bucket.keys / (2 * bucket.keys / max_keys) + 1};
      const absl::Status status =
          Split(versions, equal_parts, bucket, UpperBoundOf({chunk, i}), balanced);
      if (!status.ok()) return status;
    } else if (!balanced.empty() && can_merge(balanced.back(), bucket)) {
      balanced.back().keys += bucket.keys;
      balanced.back().live += bucket.live;
      balanced.back().changed = true;
      batch.Delete(storage::Column::kMeta, BucketKey(*bucket.lower));
    } else {
      balanced.push_back(std::move(bucket));
    }
  }
  for (Bucket& bucket : balanced) {
    if (!std::exchange(bucket.changed, false)) continue;
    batch.Put(storage::Column::kMeta, BucketKey(*bucket.lower),
              EncodeBucket(bucket.keys, bucket.live, bucket.deletions.get()));
  }
  std::shared_ptr<Chunk> rebuilt = MakeChunk(std::move(balanced));
  // A deletion counts once in each part of a bucket that was split.
  totals_.deletions += rebuilt->totals.deletions - chunks_[chunk]->totals.deletions;
  chunks_[chunk] = std::move(rebuilt);
  return absl::OkStatus();
}

// Appends the parts of `bucket` to `parts`.
absl::Status Buckets::Split(const Versions& versions, SplitPoints points, const Bucket& bucket,
                            absl::string_view upper, std::vector<Bucket>& parts) {
  Totals counted;
  Deletions part_deletions;
  const auto finish = [&] {
    std::erase_if(part_deletions, [](const Deletion& deletion) { return deletion.keys == 0; });
    if (!part_deletions.empty())
      parts.back().deletions = std::make_shared<const Deletions>(part_deletions);
    counted.Add(parts.back(), 1);
  };
  const auto begin = [&](absl::string_view lower) {
    parts.push_back({.lower = std::make_shared<std::string>(lower), .changed = true});
    part_deletions = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
    for (Deletion& deletion : part_deletions) deletion.keys = 0;
  };
  const auto split = [&](absl::string_view lower) {
    finish();
    begin(lower);
  };
  begin(*bucket.lower);
  absl::Status corruption;
  const absl::Status status = versions.WalkNewest(
      *bucket.lower, upper, [&](absl::string_view key, absl::string_view bytes) {
        NewestRecord newest;
        if (!DecodeNewest(bytes, &newest)) corruption = CorruptRecordError("version", key);
        if (parts.back().keys == points.every) split(key);
        if (!points.at.empty() && key >= points.at) split(std::exchange(points.at, {}));
        ++parts.back().keys;
        if (!newest.version.live()) return corruption.ok();
        const Position deleted = DeletedAfter(&part_deletions, newest.version);
        const auto deletion =
            std::find_if(part_deletions.begin(), part_deletions.end(),
                         [&](const Deletion& candidate) { return candidate.position == deleted; });
        ++(deletion == part_deletions.end() ? parts.back().live : deletion->keys);
        return corruption.ok();
      });
  if (!points.at.empty()) split(points.at);
  finish();
  if (!status.ok()) return status;
  if (!corruption.ok()) return corruption;
  if (counted.keys != bucket.keys || counted.live != bucket.live) {
    return CorruptRecordError("bucket key count", *bucket.lower);
  }
  return absl::OkStatus();
}

// Splits a large chunk, or merges a small chunk into its predecessor.
void Buckets::RebalanceChunk(size_t chunk) {
  std::vector<Bucket>& buckets = chunks_[chunk]->buckets;
  if (buckets.size() > 2 * kChunkBuckets) {
    const size_t pieces = buckets.size() / kChunkBuckets;
    Chunks cut;
    for (size_t i = 0; i < pieces; ++i) {
      const auto from = buckets.begin() + static_cast<ptrdiff_t>(buckets.size() * i / pieces);
      const auto to = buckets.begin() + static_cast<ptrdiff_t>(buckets.size() * (i + 1) / pieces);
      cut.push_back(MakeChunk({from, to}));
    }
    chunks_[chunk] = std::move(cut.front());
    chunks_.insert(chunks_.begin() + static_cast<ptrdiff_t>(chunk) + 1, cut.begin() + 1, cut.end());
  } else if (chunk > 0 &&
             buckets.size() + chunks_[chunk - 1]->buckets.size() <= kChunkBuckets / 2) {
    Chunk& before = MutableChunk(chunk - 1);
    for (Bucket& bucket : buckets) {
      before.totals.Add(bucket, 1);
      before.buckets.push_back(bucket);
    }
    chunks_.erase(chunks_.begin() + static_cast<ptrdiff_t>(chunk));
  }
}

}  // namespace synod::kv
