#include "services/kv/mvcc/buckets.h"

#include <algorithm>
#include <utility>

#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// Keys are not empty, so no key is lower.
constexpr absl::string_view kLowest("\0", 1);

}  // namespace

Position DeletedAfter(const Deletions* deletions, const Version& version) {
  if (deletions == nullptr) return Position();
  const auto later = std::upper_bound(
      deletions->begin(), deletions->end(), version.position,
      [](Position written, const Deletion& one) { return written < one.position; });
  const auto deletion = std::find_if(later, deletions->end(), [&](const Deletion& one) {
    return one.lease == 0 || one.lease == version.lease;
  });
  return deletion == deletions->end() ? Position() : deletion->position;
}

void Buckets::Sums::Add(const Bucket& bucket, int sign) {
  keys += sign * static_cast<int64_t>(bucket.keys);
  live += sign * static_cast<int64_t>(bucket.live);
  if (bucket.deletions) deletions += sign * static_cast<int64_t>(bucket.deletions->size());
}

std::shared_ptr<Buckets::Chunk> Buckets::MakeChunk(std::vector<Bucket> buckets) {
  auto chunk = std::make_shared<Chunk>();
  for (const Bucket& bucket : buckets) chunk->sums.Add(bucket, 1);
  chunk->buckets = std::move(buckets);
  return chunk;
}

Buckets::Buckets() {
  std::vector<Bucket> first;
  first.push_back({.lower = std::make_shared<std::string>(kLowest)});
  chunks_.push_back(MakeChunk(std::move(first)));
}

absl::StatusOr<Buckets> Buckets::Load(const storage::EngineReader& reader) {
  std::vector<Bucket> loaded;
  const auto it = reader.NewIterator(storage::Column::kMeta, BucketKey(""), BucketKeysEnd());
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    BucketRecord record;
    if (!DecodeBucket(it->value(), &record)) return DamagedRecord("bucket", it->key());
    Bucket& bucket = loaded.emplace_back();
    bucket.lower = std::make_shared<std::string>(LowerOfBucket(it->key()));
    bucket.keys = record.keys;
    bucket.live = record.live;
    if (!record.deletions.empty()) {
      bucket.deletions = std::make_shared<Deletions>(std::move(record.deletions));
    }
  }
  if (!it->status().ok()) return it->status();
  Buckets buckets;
  if (loaded.empty()) return buckets;
  if (*loaded.front().lower != kLowest) return DamagedRecord("first bucket", kLowest);
  buckets.chunks_ = {MakeChunk(std::move(loaded))};
  buckets.sums_ = buckets.chunks_.front()->sums;
  buckets.Fit(0);
  return buckets;
}

Buckets::Place Buckets::Locate(absl::string_view key) const {
  const auto behind = [](absl::string_view wanted, absl::string_view lower) {
    return wanted < lower;
  };
  const auto chunk = std::upper_bound(chunks_.begin() + 1, chunks_.end(), key,
                                      [&](absl::string_view wanted, const auto& candidate) {
                                        return behind(wanted, *candidate->buckets.front().lower);
                                      }) -
                     1;
  const std::vector<Bucket>& buckets = (*chunk)->buckets;
  const auto bucket = std::upper_bound(buckets.begin() + 1, buckets.end(), key,
                                       [&](absl::string_view wanted, const Bucket& candidate) {
                                         return behind(wanted, *candidate.lower);
                                       }) -
                      1;
  return {static_cast<size_t>(chunk - chunks_.begin()),
          static_cast<size_t>(bucket - buckets.begin())};
}

Buckets::Place Buckets::Next(Place place) const {
  if (++place.bucket < chunks_[place.chunk]->buckets.size()) return place;
  return {place.chunk + 1, 0};
}

absl::string_view Buckets::UpperOf(Place place) const {
  const Place next = Next(place);
  return AtEnd(next) ? absl::string_view() : absl::string_view(*At(next).lower);
}

const Deletions* Buckets::DeletionsAt(absl::string_view key) const {
  return sums_.deletions == 0 ? nullptr : At(Locate(key)).deletions.get();
}

void Buckets::Visit(absl::string_view lower, absl::string_view upper, bool only_live,
                    absl::FunctionRef<bool(const Stretch&)> visit) const {
  Stretch stretch;
  bool open = false;
  for (Place at = Locate(lower); !AtEnd(at); at = Next(at)) {
    const Bucket& bucket = At(at);
    if (!upper.empty() && *bucket.lower >= upper) break;
    const bool skipped = only_live && bucket.live == 0;
    // A stretch ends with its chunk, too: a read of few keys need not look at all buckets.
    const bool ends = skipped || at.bucket == 0 || stretch.deletions || bucket.deletions;
    if (open && ends) {
      if (!visit(stretch)) return;
      open = false;
    }
    if (skipped) continue;
    if (!open) {
      stretch = {std::max(lower, absl::string_view(*bucket.lower)), {}, bucket.deletions.get()};
      open = true;
    }
    const absl::string_view end = UpperOf(at);
    stretch.upper = upper.empty() || (!end.empty() && end < upper) ? end : upper;
  }
  if (open) visit(stretch);
}

Buckets::Inside Buckets::FindInside(absl::string_view lower, absl::string_view upper) const {
  Place at = Locate(lower);
  if (*At(at).lower < lower) at = Next(at);
  if (AtEnd(at) || (!upper.empty() && *At(at).lower >= upper)) return {upper, upper};

  const Place end = upper.empty() ? Place{chunks_.size(), 0} : Locate(upper);
  Inside inside{*At(at).lower, AtEnd(end) ? absl::string_view() : *At(end).lower};
  while (at.chunk != end.chunk || at.bucket != end.bucket) {
    const bool whole_chunk = at.bucket == 0 && at.chunk != end.chunk;
    inside.live += whole_chunk ? chunks_[at.chunk]->sums.live : At(at).live;
    at = whole_chunk ? Place{at.chunk + 1, 0} : Next(at);
  }
  return inside;
}

bool Buckets::FindDead(absl::string_view from, Stretch* found) const {
  for (Place at = Locate(from); !AtEnd(at);) {
    const Chunk& chunk = *chunks_[at.chunk];
    if (chunk.sums.keys == chunk.sums.live) {
      at = {at.chunk + 1, 0};
      continue;
    }
    const Bucket& bucket = At(at);
    if (bucket.keys != bucket.live) {
      *found = {*bucket.lower, UpperOf(at), bucket.deletions.get()};
      return true;
    }
    at = Next(at);
  }
  return false;
}

}  // namespace synod::kv
