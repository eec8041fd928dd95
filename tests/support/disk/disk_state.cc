#include "tests/support/disk/disk_state.h"

#include <algorithm>
#include <initializer_list>

#include "tests/support/disk/manifest_copies.h"

namespace synod::storage {
namespace {

// If a write to a sector survives a power loss, it is complete with this probability and torn
// otherwise.
constexpr double kWholeSectorProbability = 0.8;

bool IsWrite(const DiskOperation& operation) {
  return operation.kind == DiskOperation::Kind::kWrite;
}

bool OverlapsSector(uint64_t begin, uint64_t end, uint64_t sector) {
  return begin < (sector + 1) * kDiskSectorSize && sector * kDiskSectorSize < end;
}

// Returns one write for each sector that `write` modifies.
std::vector<DiskOperation> SplitIntoSectors(const DiskOperation& write) {
  std::vector<DiskOperation> parts;
  for (size_t bytes_done = 0; bytes_done < write.data.size();) {
    const uint64_t offset = write.offset + bytes_done;
    parts.push_back(
        {.file = write.file,
         .offset = offset,
         .data = write.data.substr(bytes_done, kDiskSectorSize - offset % kDiskSectorSize),
         .torn = write.torn});
    bytes_done += parts.back().data.size();
  }
  return parts;
}

// Returns true if `sync` makes the earlier `operation` durable.
bool SyncCovers(const DiskOperation& sync, const DiskOperation& operation) {
  if (sync.kind == DiskOperation::Kind::kSync) {
    return IsWrite(operation) && operation.file == sync.file && !operation.sync_failed;
  }
  return !IsWrite(operation) && DirectoryOf(operation.path) == sync.path;
}

}  // namespace

void DiskState::Issue(DiskOperation operation) {
  if (IsWrite(operation)) {
    auto& recent = recent_writes_[operation.file];
    recent = {Extent{operation.offset, operation.offset + operation.data.size()}, recent[0]};
    MarkDirty(operation);
  }
  visible_.Apply(operation);
  in_flight_.push_back(std::move(operation));
  if (!options_.asynchronous) Settle();  // See disk_state.h for "in flight" and "settled".
}

void DiskState::Settle() {
  for (DiskOperation& operation : in_flight_) SettleOperation(std::move(operation));
  in_flight_.clear();
}

void DiskState::SettleOperation(DiskOperation operation) {
  if (operation.kind != DiskOperation::Kind::kSync &&
      operation.kind != DiskOperation::Kind::kSyncDir) {
    settled_.push_back(std::move(operation));
    return;
  }
  if (ignored_syncs_.contains(operation.kind)) return;
  const auto is_covered = [&operation](const DiskOperation& earlier) {
    return SyncCovers(operation, earlier);
  };
  for (const DiskOperation& earlier : settled_) {
    if (is_covered(earlier)) durable_.Apply(earlier);
  }
  std::erase_if(settled_, is_covered);
}

// The kernel marks pages as clean after a failed write-back, so they are written again only if they
// are modified again (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
void DiskState::FailSync(FileNumber file) {
  any_sync_failed_ = true;
  for (auto* operations : {&settled_, &in_flight_}) {
    for (DiskOperation& operation : std::exchange(*operations, {})) {
      if (!IsWrite(operation) || operation.file != file) {
        operations->push_back(std::move(operation));
        continue;
      }
      for (DiskOperation& part : SplitIntoSectors(operation)) {
        part.sync_failed = true;
        operations->push_back(std::move(part));
      }
    }
  }
}

void DiskState::MarkDirty(const DiskOperation& write) {
  if (!any_sync_failed_ || write.data.empty()) return;
  const uint64_t first_sector = write.offset / kDiskSectorSize;
  const uint64_t last_sector = (write.offset + write.data.size() - 1) / kDiskSectorSize;
  for (auto* operations : {&settled_, &in_flight_}) {
    for (DiskOperation& earlier : *operations) {
      const uint64_t sector = earlier.offset / kDiskSectorSize;
      if (earlier.file == write.file && first_sector <= sector && sector <= last_sector) {
        earlier.sync_failed = false;
      }
    }
  }
}

void DiskState::KillProcess(Random& random) {
  // A synchronous disk has no operations in flight, so it loses nothing.
  if (!options_.asynchronous) return;
  SettleRandomPrefix(random);
  visible_ = durable_;
  for (const DiskOperation& operation : settled_) visible_.Apply(operation);
}

void DiskState::LosePower(Random& random, const SurvivalProbabilities& probabilities) {
  SettleRandomPrefix(random);
  // A journaling file system persists directory changes in order, so it loses only the most recent
  // ones. In contrast, any part of the unsynced file data can be lost.
  bool keep_directory_changes = true;
  for (const DiskOperation& operation : settled_) {
    if (IsWrite(operation)) {
      if (!IsProtectedFromTearing(operation.file))
        PersistRandomSectors(operation, probabilities.sector, random);
      continue;
    }
    keep_directory_changes =
        keep_directory_changes && random.Chance(probabilities.directory_change);
    if (keep_directory_changes) {
      durable_.Apply(operation);
    } else {
      Report(DiskEvent::kDirectoryEntryLost);
    }
  }
  settled_.clear();

  // Drop the files that have no directory entry.
  std::map<FileNumber, FileContents> reachable_files;
  for (const auto& [path, file] : durable_.names) reachable_files[file] = durable_.contents[file];
  durable_.contents = std::move(reachable_files);
  visible_ = durable_;
}

// Settles the first N in-flight operations, for a random N, and discards the rest. If the last
// settled operation is a write, that write is torn.
void DiskState::SettleRandomPrefix(Random& random) {
  in_flight_.resize(random.Between(0, in_flight_.size()));
  if (in_flight_.empty()) return;
  DiskOperation last = std::move(in_flight_.back());
  in_flight_.pop_back();
  Settle();
  if (IsWrite(last) && !IsProtectedFromTearing(last.file)) {
    last.data.resize(random.Between(0, last.data.size()));
    last.torn = true;
  }
  SettleOperation(std::move(last));
}

void DiskState::PersistRandomSectors(const DiskOperation& write, double probability,
                                     Random& random) {
  for (DiskOperation& part : SplitIntoSectors(write)) {
    const size_t size = part.data.size();
    size_t kept_bytes = 0;
    if (random.Chance(probability)) {
      kept_bytes = random.Chance(kWholeSectorProbability) ? size : random.Below(size + 1);
    }
    if (kept_bytes == 0) {
      Report(DiskEvent::kSectorLost);
      continue;
    }
    if (kept_bytes < size) Report(DiskEvent::kWriteTorn);
    part.data.resize(kept_bytes);
    part.torn = true;
    durable_.Apply(part);
  }
}

bool DiskState::IsProtectedFromTearing(FileNumber file) const {
  return options_.protect_last_manifest_copy && IsOnlyIntactManifestCopy(durable_, file);
}

void DiskState::Reset(DiskImage image) {
  durable_ = std::move(image);
  visible_ = durable_;
  in_flight_.clear();
  settled_.clear();
  recent_writes_.clear();
}

void DiskState::RemoveUnder(const std::string& root) {
  for (DiskImage* image : {&visible_, &durable_}) {
    std::erase_if(image->names, [&](const auto& name) { return IsAtOrBelow(name.first, root); });
  }
  for (auto* operations : {&settled_, &in_flight_}) {
    std::erase_if(*operations, [&](const DiskOperation& operation) {
      return !IsWrite(operation) && IsAtOrBelow(operation.path, root);
    });
  }
}

bool DiskState::HasPendingWrite(FileNumber file) const {
  const auto matches = [file](const DiskOperation& operation) {
    return IsWrite(operation) && operation.file == file;
  };
  return std::ranges::any_of(settled_, matches) || std::ranges::any_of(in_flight_, matches);
}

bool DiskState::HasPendingWrite(const FileSector& sector) const {
  const auto matches = [&sector](const DiskOperation& operation) {
    return IsWrite(operation) && operation.file == sector.first &&
           OverlapsSector(operation.offset, operation.offset + operation.data.size(),
                          sector.second);
  };
  return std::ranges::any_of(settled_, matches) || std::ranges::any_of(in_flight_, matches);
}

bool DiskState::HasRecentWrite(const FileSector& sector) const {
  const auto recent = recent_writes_.find(sector.first);
  if (recent == recent_writes_.end()) return false;
  return std::ranges::any_of(recent->second, [&sector](const Extent& write) {
    return OverlapsSector(write.begin, write.end, sector.second);
  });
}

}  // namespace synod::storage
