#include "services/kv/mvcc/sweeper.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// Of each kind in one piece, which others wait for.
constexpr int kAtOnce = 1024;

constexpr absl::string_view kFirstKey("\0", 1);

}  // namespace

absl::StatusOr<bool> Sweeper::Sweep(const storage::EngineReader& engine, Revision floor,
                                    WriteSet& writes) {
  absl::Status status = SweepKeys(floor, writes);
  if (status.ok()) status = SweepValues(engine, floor, writes);
  if (!status.ok()) return status;
  return keys_.under_way || values_.under_way;
}

bool Sweeper::Begin(Revision floor, absl::string_view first, Round& round) {
  if (!round.under_way && floor > round.floor) round = {floor, true, std::string(first)};
  return round.under_way;
}

absl::Status Sweeper::SweepKeys(Revision floor, WriteSet& writes) {
  if (!Begin(floor, kFirstKey, keys_)) return absl::OkStatus();
  for (int budget = kAtOnce; keys_.under_way && budget > 0;) {
    const absl::StatusOr<bool> more = SweepBucket(floor, writes, budget);
    if (!more.ok()) return more.status();
    keys_.under_way = *more;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Sweeper::SweepBucket(Revision floor, WriteSet& writes, int& budget) {
  Buckets::Stretch bucket;
  if (!writes.buckets().FindDead(keys_.next, &bucket)) return false;
  struct Dead {
    std::string key;
    Version version;
  };
  std::vector<Dead> dead;
  absl::Status damage;
  const std::string from(std::max(bucket.lower, absl::string_view(keys_.next)));
  keys_.next = std::string(bucket.upper);
  const absl::Status status =
      writes.WalkNewest(from, bucket.upper, [&](absl::string_view key, absl::string_view bytes) {
        if (budget == 0) {
          keys_.next = std::string(key);
          return false;
        }
        Newest newest;
        if (!DecodeNewest(bytes, &newest)) {
          damage = DamagedRecord("version", key);
          return false;
        }
        const Replaced now{newest.version, DeletedAfter(bucket.deletions, newest.version)};
        if (now.gone() != Position() && now.gone().revision <= floor) {
          dead.push_back({std::string(key), newest.version});
          dead.back().version.value = {};
        }
        --budget;
        return true;
      });
  if (!status.ok()) return status;
  if (!damage.ok()) return damage;
  for (const Dead& one : dead) writes.EraseNewest(one.key, one.version);
  return !keys_.next.empty();
}

absl::Status Sweeper::SweepValues(const storage::EngineReader& engine, Revision floor,
                                  WriteSet& writes) {
  // From where it has come, not from the first: what was erased would have to be passed again.
  const std::string first = std::max(values_.next, ReplacedValueKey(Position()));
  if (!Begin(floor, first, values_)) return absl::OkStatus();
  const std::string end = ReplacedValueKey(After(floor));
  const auto it = engine.NewIterator(storage::Column::kMeta, first, end);
  it->SeekToFirst();
  for (int budget = kAtOnce; it->Valid() && budget > 0; it->Next(), --budget) {
    writes.EraseReplacedValue(std::string(it->key()));
  }
  values_.under_way = it->Valid();
  values_.next = it->Valid() ? std::string(it->key()) : end;
  return it->status();
}

}  // namespace synod::kv
