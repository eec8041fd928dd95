#include "tests/sim/world/shard_coverage.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"

namespace synod::sim {
namespace {

constexpr std::array<const char*, kNumShardPoints> kShardPointNames = {
    "shard added",
    "shard removed",
    "last shard removed",
    "range moved from the root",
    "range moved to the root",
    "range moved between other shards",
    "copying range aborted",
    "frozen range aborted",
    "frozen range returned to copying",
    "purge finished",
    "range of a lost shard discarded",
    "page ended within a revision",
    "key with a lease moved",
    "key of an ended lease moved",
    "key of an ended lease deleted outside the root",
    "key attached to an ended lease",
    "lease ID reused while keys of the old lease exist",
    "write rejected for ownership in the log",
    "retry deduplicated after a freeze",
    "request ID from before a move rejected",
    "read served by the previous owner",
    "call across shards rejected",
    "revisions aligned",
    "write out of order",
    "watcher redirected",
    "progress verified on a stream with several shards",
};
constexpr std::array<const char*, kNumMoveFaults> kMoveFaultNames = {
    "root's leader crashed",
    "root's leader paused or isolated",
    "owner's leader crashed",
    "other shard's leader crashed",
    "whole shard lost power",
    "partition within a shard",
    "partition between shards",
    "call or response lost",
    "call or response delayed",
    "call duplicated",
    "call arrived several maps late",
    "call of a deposed coordinator arrived",
    "balancer missed a map",
    "NOSPACE alarm raised",
    "snapshot installed",
};
constexpr std::array<const char*, kNumMovePhases> kMovePhaseNames = {"copying", "frozen", "moved",
                                                                     "purging"};

std::string NameOfCount(size_t index) {
  if (index < kNumShardPoints) return kShardPointNames[index];
  index -= kNumShardPoints;
  return absl::StrCat(kMoveFaultNames[index / kNumMovePhases], " (",
                      kMovePhaseNames[index % kNumMovePhases], ")");
}

}  // namespace

void ShardCoverage::Add(const ShardCoverage& other) {
  for (size_t i = 0; i < counts_.size(); ++i) counts_[i] += other.counts_[i];
}

std::string ShardCoverage::FormatTable() const {
  std::string table;
  for (size_t i = 0; i < counts_.size(); ++i)
    absl::StrAppendFormat(&table, "%10d  %s\n", counts_[i], NameOfCount(i));
  return table;
}

std::string ShardCoverage::FormatMissingPoints() const {
  std::string missing;
  for (size_t i = 0; i < counts_.size(); ++i) {
    if (counts_[i] == 0) absl::StrAppend(&missing, missing.empty() ? "" : ", ", NameOfCount(i));
  }
  return missing;
}

}  // namespace synod::sim
