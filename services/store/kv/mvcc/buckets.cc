#include "services/store/kv/mvcc/buckets.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// The smallest possible key (keys are never empty), and the lower bound of the first bucket. See
// buckets.h for an overview of buckets and deletions.
constexpr absl::string_view kMinKey("\0", 1);

constexpr size_t kBucketsPerChunk = 64;

// Copies `deletions` and decrements the key count of the deletion at `position`. A deletion whose
// count reaches zero is removed. Returns the copy, or null if it is empty.
std::shared_ptr<const Deletions> DecrementDeletion(const Deletions& deletions, Position position) {
  Deletions remaining;
  for (const Deletion& deletion : deletions) {
    const uint32_t keys = deletion.key_count - (deletion.position == position ? 1 : 0);
    if (keys > 0) remaining.push_back({deletion.position, keys, deletion.lease, deletion.grant_id});
  }
  return remaining.empty() ? nullptr : std::make_shared<const Deletions>(std::move(remaining));
}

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
        if (candidate.lease == 0) return true;  // The deletion is not limited to a lease.
        if (candidate.lease != version.lease) return false;
        return candidate.grant_id == 0 || candidate.grant_id == version.grant_id;
      });
  return deletion == deletions->end() ? Position() : deletion->position;
}

void Buckets::Totals::Add(const Bucket& bucket, int sign) {
  total_keys += sign * static_cast<int64_t>(bucket.total_keys);
  live_keys += sign * static_cast<int64_t>(bucket.live_keys);
  if (bucket.live_keys > 0)
    unskippable_dead_keys += sign * static_cast<int64_t>(bucket.total_keys - bucket.live_keys);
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

Span Buckets::SpanAt(absl::string_view key) const {
  const Location location = Locate(key);
  return {*At(location).lower, std::string(UpperBoundOf(location))};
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
    const bool should_skip = (skip_dead_buckets ? bucket.live_keys : bucket.total_keys) == 0;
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

bool Buckets::SkipDeadBuckets(Span& span) const {
  std::optional<std::string> lower;
  Visit(span.lower, span.upper, /*skip_dead_buckets=*/true, [&](const Segment& segment) {
    lower.emplace(segment.lower);
    return false;
  });
  if (!lower) return false;
  span.lower = *std::move(lower);
  return true;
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
    Totals part = covers_whole_chunk ? chunks_[location.chunk]->totals : Totals();
    if (!covers_whole_chunk) part.Add(At(location), 1);
    covered.live_keys += part.live_keys;
    covered.dead_keys += part.total_keys - part.live_keys;
    covered.unskippable_dead_keys += part.unskippable_dead_keys;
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

std::shared_ptr<const Buckets> Buckets::Freeze() {
  for (const std::shared_ptr<Chunk>& chunk : chunks_) {
    if (!chunk->is_frozen) chunk->is_frozen = true;
  }
  return std::make_shared<const Buckets>(*this);
}

Buckets::Chunk& Buckets::MutableChunk(size_t chunk) {
  std::shared_ptr<Chunk>& chunk_ptr = chunks_[chunk];
  if (chunk_ptr->is_frozen) {
    chunk_ptr = std::make_shared<Chunk>(*chunk_ptr);
    chunk_ptr->is_frozen = false;
  }
  return *chunk_ptr;
}

void Buckets::Set(Location location, Bucket bucket) {
  Chunk& chunk = MutableChunk(location.chunk);
  Bucket& old_bucket = chunk.buckets[location.bucket];
  for (Totals* totals : {&chunk.totals, &totals_}) {
    totals->Add(old_bucket, -1);
    totals->Add(bucket, 1);
  }
  bucket.is_dirty = chunk.is_dirty = has_changes_ = true;
  old_bucket = std::move(bucket);
}

void Buckets::Update(absl::string_view key, const Version* old_version,
                     const Version* new_version) {
  const bool was_live = old_version != nullptr && old_version->is_live();
  const bool is_live = new_version != nullptr && new_version->is_live();
  if (was_live && is_live && totals_.deletions == 0) return;

  const Location location = Locate(key);
  Bucket bucket = At(location);
  const Position deleted_at =
      was_live ? FindDeletionPosition(bucket.deletions.get(), *old_version) : Position();
  if (was_live && is_live && deleted_at == Position()) return;
  if (deleted_at != Position()) {
    bucket.deletions = DecrementDeletion(*bucket.deletions, deleted_at);
  } else if (was_live) {
    --bucket.live_keys;
  }
  if (old_version != nullptr) --bucket.total_keys;
  if (new_version != nullptr) ++bucket.total_keys;
  if (is_live) ++bucket.live_keys;
  bucket.is_newly_empty = bucket.total_keys == 0;
  Set(location, std::move(bucket));
}

void Buckets::ReleaseEmptyBuckets() {
  for (Location location; !AtEnd(location); location = Next(location)) {
    if (At(location).is_newly_empty) Set(location, {.lower = At(location).lower});
  }
}

absl::Status Buckets::SplitAt(const Versions& versions, absl::string_view key) {
  const Location location = Locate(key);
  if (*At(location).lower == key) return absl::OkStatus();
  std::vector<Bucket> parts;
  RETURN_IF_ERROR(Split(versions, {.split_key = key}, At(location), UpperBoundOf(location), parts));
  const Bucket empty_bucket{.lower = parts.back().lower};
  std::vector<Bucket>& buckets = MutableChunk(location.chunk).buckets;
  buckets.insert(buckets.begin() + static_cast<ptrdiff_t>(location.bucket) + 1, empty_bucket);
  Set(location, std::move(parts.front()));
  Set(Next(location), std::move(parts.back()));
  return absl::OkStatus();
}

void Buckets::Delete(const CoveredRange& covered, Position position) {
  for (Location location = Locate(covered.lower);
       !AtEnd(location) && *At(location).lower != covered.upper; location = Next(location)) {
    if (At(location).live_keys > 0) AddDeletion(location, {position, At(location).live_keys});
  }
}

void Buckets::DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys,
                              Position position) {
  while (!keys.empty()) {
    const Location location = Locate(keys.front());
    const absl::string_view upper = UpperBoundOf(location);
    const auto end = upper.empty() ? keys.end() : std::lower_bound(keys.begin(), keys.end(), upper);
    const auto count = static_cast<uint32_t>(end - keys.begin());
    AddDeletion(location, {position, count, grant.lease, grant.grant_id});
    keys.remove_prefix(count);
  }
}

void Buckets::AddDeletion(Location location, const Deletion& deletion) {
  Bucket bucket = At(location);
  Deletions deletions = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
  SYNOD_CHECK(deletions.empty() || deletions.back().position <= deletion.position)
      << "FindDeletionPosition() needs sorted deletions; revision=" << deletion.position.revision;
  deletions.push_back(deletion);
  bucket.deletions = std::make_shared<const Deletions>(std::move(deletions));
  bucket.live_keys -= deletion.key_count;
  Set(location, std::move(bucket));
}

absl::Status Buckets::Write(const Versions& versions, uint32_t max_keys,
                            storage::EngineBatch& batch) {
  has_changes_ = false;
  // Iterate backward, so that splitting a chunk does not shift the unvisited chunks.
  for (size_t chunk = chunks_.size(); chunk-- > 0;) {
    if (!chunks_[chunk]->is_dirty) continue;
    RETURN_IF_ERROR(RebalanceBuckets(versions, max_keys, chunk, batch));
    RebalanceChunk(chunk);
  }
  return absl::OkStatus();
}

// Splits and merges the buckets of one chunk, and adds the modified buckets to `batch`.
absl::Status Buckets::RebalanceBuckets(const Versions& versions, uint32_t max_keys, size_t chunk,
                                       storage::EngineBatch& batch) {
  const uint32_t max_dead_keys = std::max(max_keys / 4, uint32_t{2});
  const auto can_merge = [&](const Bucket& a, const Bucket& b) {
    if (!a.is_dirty && !b.is_dirty) return false;
    // Reads skip an empty bucket, and with it the engine's tombstones for the erased keys.
    if (a.is_newly_empty != b.is_newly_empty) return false;
    return !a.deletions && !b.deletions && a.total_keys + b.total_keys <= max_keys / 2 &&
           a.dead_keys() + b.dead_keys() <= max_dead_keys / 2;
  };
  std::vector<Bucket>& buckets = chunks_[chunk]->buckets;
  std::vector<Bucket> balanced_buckets;
  balanced_buckets.reserve(buckets.size());
  for (size_t i = 0; i < buckets.size(); ++i) {
    Bucket& bucket = buckets[i];
    // Reads skip dead keys only by whole buckets. The head of a queue, for example, would otherwise
    // come after hundreds of them.
    const bool has_many_dead_keys = bucket.is_dirty && !bucket.deletions && bucket.live_keys > 0 &&
                                    bucket.dead_keys() > max_dead_keys;
    if (has_many_dead_keys || bucket.total_keys > max_keys) {
      const SplitPoints equal_parts{
          .keys_per_part = has_many_dead_keys
                               ? max_dead_keys / 2
                               : bucket.total_keys / (2 * bucket.total_keys / max_keys) + 1};
      RETURN_IF_ERROR(
          Split(versions, equal_parts, bucket, UpperBoundOf({chunk, i}), balanced_buckets));
    } else if (!balanced_buckets.empty() && can_merge(balanced_buckets.back(), bucket)) {
      balanced_buckets.back().total_keys += bucket.total_keys;
      balanced_buckets.back().live_keys += bucket.live_keys;
      balanced_buckets.back().is_dirty = true;
      batch.Delete(storage::Column::kMeta, BucketKey(*bucket.lower));
    } else {
      balanced_buckets.push_back(std::move(bucket));
    }
  }
  for (Bucket& bucket : balanced_buckets) {
    if (!std::exchange(bucket.is_dirty, false)) continue;
    batch.Put(storage::Column::kMeta, BucketKey(*bucket.lower),
              EncodeBucket(bucket.total_keys, bucket.live_keys, bucket.deletions.get()));
  }
  std::shared_ptr<Chunk> rebuilt_chunk = MakeChunk(std::move(balanced_buckets));
  // Splitting a bucket can copy its deletions into several new buckets, which changes the total.
  totals_.deletions += rebuilt_chunk->totals.deletions - chunks_[chunk]->totals.deletions;
  chunks_[chunk] = std::move(rebuilt_chunk);
  return absl::OkStatus();
}

// Splits `bucket` at `points` and appends the resulting buckets to `parts`.
absl::Status Buckets::Split(const Versions& versions, SplitPoints points, const Bucket& bucket,
                            absl::string_view upper, std::vector<Bucket>& parts) {
  const bool is_optional = points.split_key.empty();
  const size_t first_part = parts.size();
  Totals part_totals;
  Deletions part_deletions;
  const auto finish_part = [&] {
    std::erase_if(part_deletions, [](const Deletion& deletion) { return deletion.key_count == 0; });
    if (!part_deletions.empty())
      parts.back().deletions = std::make_shared<const Deletions>(part_deletions);
    part_totals.Add(parts.back(), 1);
  };
  const auto begin_part = [&](absl::string_view lower) {
    parts.push_back({.lower = std::make_shared<std::string>(lower), .is_dirty = true});
    part_deletions = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
    for (Deletion& deletion : part_deletions) deletion.key_count = 0;
  };
  const auto split = [&](absl::string_view lower) {
    finish_part();
    begin_part(lower);
  };
  begin_part(*bucket.lower);
  absl::Status decode_status;
  const absl::Status status = versions.WalkNewest(
      *bucket.lower, upper, [&](absl::string_view key, absl::string_view bytes) {
        NewestRecord newest;
        if (!DecodeNewest(bytes, &newest))
          decode_status = CorruptRecordError("version record", key);
        if (parts.back().total_keys == points.keys_per_part) split(key);
        if (!points.split_key.empty() && key >= points.split_key)
          split(std::exchange(points.split_key, {}));
        ++parts.back().total_keys;
        if (!newest.version.is_live()) return decode_status.ok();
        const Position deleted_at = FindDeletionPosition(&part_deletions, newest.version);
        const auto deletion = std::find_if(
            part_deletions.begin(), part_deletions.end(),
            [&](const Deletion& candidate) { return candidate.position == deleted_at; });
        ++(deletion == part_deletions.end() ? parts.back().live_keys : deletion->key_count);
        return decode_status.ok();
      });
  if (!points.split_key.empty()) split(points.split_key);
  finish_part();
  // A write must not fail because the neighbors of its key are damaged.
  if (is_optional && absl::IsDataLoss(status)) {
    parts.resize(first_part);
    parts.push_back(bucket);
    return absl::OkStatus();
  }
  if (!status.ok()) return status;
  if (!decode_status.ok()) return decode_status;
  if (part_totals.total_keys != bucket.total_keys || part_totals.live_keys != bucket.live_keys) {
    return CorruptRecordError("bucket key count", *bucket.lower);
  }
  return absl::OkStatus();
}

// Splits a large chunk, or merges a small chunk into its predecessor.
void Buckets::RebalanceChunk(size_t chunk) {
  std::vector<Bucket>& buckets = chunks_[chunk]->buckets;
  if (buckets.size() > 2 * kBucketsPerChunk) {
    const size_t chunk_count = buckets.size() / kBucketsPerChunk;
    Chunks new_chunks;
    for (size_t i = 0; i < chunk_count; ++i) {
      const auto from = buckets.begin() + static_cast<ptrdiff_t>(buckets.size() * i / chunk_count);
      const auto to =
          buckets.begin() + static_cast<ptrdiff_t>(buckets.size() * (i + 1) / chunk_count);
      new_chunks.push_back(MakeChunk({from, to}));
    }
    chunks_[chunk] = std::move(new_chunks.front());
    chunks_.insert(chunks_.begin() + static_cast<ptrdiff_t>(chunk) + 1, new_chunks.begin() + 1,
                   new_chunks.end());
  } else if (chunk > 0 &&
             buckets.size() + chunks_[chunk - 1]->buckets.size() <= kBucketsPerChunk / 2) {
    Chunk& previous_chunk = MutableChunk(chunk - 1);
    for (Bucket& bucket : buckets) {
      previous_chunk.totals.Add(bucket, 1);
      previous_chunk.buckets.push_back(bucket);
    }
    chunks_.erase(chunks_.begin() + static_cast<ptrdiff_t>(chunk));
  }
}

}  // namespace synod::kv
