// How buckets change; what they tell is in buckets.cc.
#include <algorithm>
#include <utility>

#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

constexpr size_t kChunkBuckets = 64;

// What is left when one of the versions that the deletion at `position` took is gone.
std::shared_ptr<const Deletions> WithOneLess(const Deletions& deletions, Position position) {
  Deletions left;
  for (const Deletion& deletion : deletions) {
    const uint32_t keys = deletion.keys - (deletion.position == position ? 1 : 0);
    if (keys > 0) left.push_back({deletion.position, keys, deletion.lease});
  }
  return left.empty() ? nullptr : std::make_shared<const Deletions>(std::move(left));
}

}  // namespace

std::shared_ptr<const Buckets> Buckets::Freeze() {
  for (const std::shared_ptr<Chunk>& chunk : chunks_) {
    if (!chunk->frozen) chunk->frozen = true;
  }
  undo_.clear();
  return std::make_shared<const Buckets>(*this);
}

Buckets::Chunk& Buckets::Own(size_t chunk) {
  std::shared_ptr<Chunk>& owned = chunks_[chunk];
  if (owned->frozen) {
    owned = std::make_shared<Chunk>(*owned);
    owned->frozen = false;
  }
  return *owned;
}

void Buckets::Set(Place place, Bucket bucket) {
  Chunk& chunk = Own(place.chunk);
  Bucket& old = chunk.buckets[place.bucket];
  for (Sums* sums : {&chunk.sums, &sums_}) {
    sums->Add(old, -1);
    sums->Add(bucket, 1);
  }
  bucket.changed = chunk.changed = changed_ = true;
  old = std::move(bucket);
}

void Buckets::Update(absl::string_view key, const Version* before, const Version* after) {
  const bool was_live = before != nullptr && before->live();
  const bool is_live = after != nullptr && after->live();
  if (was_live && is_live && sums_.deletions == 0) return;

  const Place place = Locate(key);
  Bucket bucket = At(place);
  const Position taken = was_live ? DeletedAfter(bucket.deletions.get(), *before) : Position();
  if (was_live && is_live && taken == Position()) return;
  if (taken != Position()) {
    bucket.deletions = WithOneLess(*bucket.deletions, taken);
  } else if (was_live) {
    --bucket.live;
  }
  if (before != nullptr) --bucket.keys;
  if (after != nullptr) ++bucket.keys;
  if (is_live) ++bucket.live;
  undo_.push_back({At(place)});
  Set(place, std::move(bucket));
}

absl::Status Buckets::SplitAt(const Versions& versions, absl::string_view key) {
  const Place place = Locate(key);
  if (*At(place).lower == key) return absl::OkStatus();
  std::vector<Bucket> parts;
  const absl::Status status = Split(versions, {.at = key}, At(place), UpperOf(place), parts);
  if (!status.ok()) return status;
  const Bucket empty{.lower = parts.back().lower};
  undo_.push_back({At(place)});
  undo_.push_back({empty, /*absent=*/true});
  std::vector<Bucket>& buckets = Own(place.chunk).buckets;
  buckets.insert(buckets.begin() + static_cast<ptrdiff_t>(place.bucket) + 1, empty);
  Set(place, std::move(parts.front()));
  Set(Next(place), std::move(parts.back()));
  return absl::OkStatus();
}

void Buckets::Delete(const Inside& inside, Position position) {
  for (Place at = Locate(inside.lower); !AtEnd(at) && *At(at).lower != inside.upper;
       at = Next(at)) {
    if (At(at).live > 0) AddDeletion(at, {position, At(at).live});
  }
}

void Buckets::DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys,
                              Position position) {
  while (!keys.empty()) {
    const Place place = Locate(keys.front());
    const absl::string_view upper = UpperOf(place);
    const auto end = upper.empty() ? keys.end() : std::lower_bound(keys.begin(), keys.end(), upper);
    const auto count = static_cast<uint32_t>(end - keys.begin());
    AddDeletion(place, {position, count, lease});
    keys.remove_prefix(count);
  }
}

void Buckets::AddDeletion(Place place, const Deletion& deletion) {
  Bucket bucket = At(place);
  Deletions deletions = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
  deletions.push_back(deletion);
  bucket.deletions = std::make_shared<const Deletions>(std::move(deletions));
  bucket.live -= deletion.keys;
  undo_.push_back({At(place)});
  Set(place, std::move(bucket));
}

void Buckets::Undo() {
  for (auto old = undo_.rbegin(); old != undo_.rend(); ++old) {
    const Place place = Locate(*old->bucket.lower);
    Set(place, old->bucket);
    if (!old->absent) continue;
    std::vector<Bucket>& buckets = Own(place.chunk).buckets;
    buckets.erase(buckets.begin() + static_cast<ptrdiff_t>(place.bucket));
  }
  undo_.clear();
}

absl::Status Buckets::Write(const Versions& versions, uint32_t most, storage::EngineBatch& batch) {
  undo_.clear();
  changed_ = false;
  // From the end, so that a chunk that is cut does not move those that are still to come.
  for (size_t chunk = chunks_.size(); chunk-- > 0;) {
    if (!chunks_[chunk]->changed) continue;
    const absl::Status status = Balance(versions, most, chunk, batch);
    if (!status.ok()) return status;
    Fit(chunk);
  }
  return absl::OkStatus();
}

// Splits and joins the buckets of one chunk, and writes what has changed.
absl::Status Buckets::Balance(const Versions& versions, uint32_t most, size_t chunk,
                              storage::EngineBatch& batch) {
  const auto join = [most](const Bucket& a, const Bucket& b) {
    return (a.changed || b.changed) && !a.deletions && !b.deletions && a.keys + b.keys <= most / 2;
  };
  std::vector<Bucket>& buckets = chunks_[chunk]->buckets;
  std::vector<Bucket> balanced;
  balanced.reserve(buckets.size());
  for (size_t i = 0; i < buckets.size(); ++i) {
    Bucket& bucket = buckets[i];
    if (bucket.keys > most) {
      const Seams equal_parts{.every = bucket.keys / (2 * bucket.keys / most) + 1};
      const absl::Status status =
          Split(versions, equal_parts, bucket, UpperOf({chunk, i}), balanced);
      if (!status.ok()) return status;
    } else if (!balanced.empty() && join(balanced.back(), bucket)) {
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
  std::shared_ptr<Chunk> fresh = MakeChunk(std::move(balanced));
  // A deletion counts once in each part of a bucket that was split.
  sums_.deletions += fresh->sums.deletions - chunks_[chunk]->sums.deletions;
  chunks_[chunk] = std::move(fresh);
  return absl::OkStatus();
}

// Appends the parts of `bucket` to `parts`.
absl::Status Buckets::Split(const Versions& versions, Seams seams, const Bucket& bucket,
                            absl::string_view upper, std::vector<Bucket>& parts) {
  Sums counted;
  Deletions taken;
  const auto finish = [&] {
    std::erase_if(taken, [](const Deletion& deletion) { return deletion.keys == 0; });
    if (!taken.empty()) parts.back().deletions = std::make_shared<const Deletions>(taken);
    counted.Add(parts.back(), 1);
  };
  const auto begin = [&](absl::string_view lower) {
    parts.push_back({.lower = std::make_shared<std::string>(lower), .changed = true});
    taken = bucket.deletions == nullptr ? Deletions() : *bucket.deletions;
    for (Deletion& deletion : taken) deletion.keys = 0;
  };
  const auto split = [&](absl::string_view lower) {
    finish();
    begin(lower);
  };
  begin(*bucket.lower);
  absl::Status damage;
  const absl::Status status = versions.WalkNewest(
      *bucket.lower, upper, [&](absl::string_view key, absl::string_view bytes) {
        Newest newest;
        if (!DecodeNewest(bytes, &newest)) damage = DamagedRecord("version", key);
        if (parts.back().keys == seams.every) split(key);
        if (!seams.at.empty() && key >= seams.at) split(std::exchange(seams.at, {}));
        ++parts.back().keys;
        if (!newest.version.live()) return damage.ok();
        const Position deleted = DeletedAfter(&taken, newest.version);
        const auto deletion = std::find_if(taken.begin(), taken.end(), [&](const Deletion& one) {
          return one.position == deleted;
        });
        ++(deletion == taken.end() ? parts.back().live : deletion->keys);
        return damage.ok();
      });
  if (!seams.at.empty()) split(seams.at);
  finish();
  if (!status.ok()) return status;
  if (!damage.ok()) return damage;
  if (counted.keys != bucket.keys || counted.live != bucket.live) {
    return DamagedRecord("count of keys from", *bucket.lower);
  }
  return absl::OkStatus();
}

// Cuts a chunk that has become large, or adds a small one to the one before.
void Buckets::Fit(size_t chunk) {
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
    Chunk& before = Own(chunk - 1);
    for (Bucket& bucket : buckets) {
      before.sums.Add(bucket, 1);
      before.buckets.push_back(bucket);
    }
    chunks_.erase(chunks_.begin() + static_cast<ptrdiff_t>(chunk));
  }
}

}  // namespace synod::kv
