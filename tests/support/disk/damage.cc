#include "tests/support/disk/damage.h"

#include <algorithm>
#include <initializer_list>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/support/disk/manifest_copies.h"

namespace synod::storage {
namespace {

constexpr int kMaxCorruptionAttempts = 32;

bool AffectsWholeFile(Damage damage) {
  return damage == Damage::kTruncated || damage == Damage::kMissing;
}

// Picks a random file to corrupt, usually a log segment and occasionally one of the two copies of
// the log's manifest. Returns an empty string if there is no suitable file.
std::string PickLogFile(const DiskImage& image, Damage damage, const std::string& dir,
                        Random& random) {
  std::vector<std::string> segments;
  std::vector<std::string> manifests;
  for (const auto& [path, file] : image.names) {
    if (DirectoryOf(path) != dir) continue;
    if (path.ends_with(".log") || path.ends_with(".ids")) segments.push_back(path);
    if (IsManifestCopy(path)) manifests.push_back(path);
  }
  if (!manifests.empty() && (segments.empty() || random.Chance(0.2))) {
    return manifests[random.Below(manifests.size())];
  }
  // Never truncate or delete the newest segment's files, because an empty segment is
  // indistinguishable from one that was never written.
  if (AffectsWholeFile(damage) && !segments.empty()) {
    const std::string newest_segment = segments.back().substr(0, segments.back().rfind('.'));
    std::erase_if(segments,
                  [&](const std::string& path) { return path.starts_with(newest_segment); });
  }
  return segments.empty() ? "" : segments[random.Below(segments.size())];
}

// Returns true if the other copy of the manifest is intact and would survive a crash.
// disk.visible() is the image that reads see, and disk.durable() is the image that survives a
// crash.
bool MayCorruptManifestCopy(const DiskState& disk, const std::string& path) {
  const auto other_copy = disk.visible().names.find(OtherManifestCopy(path));
  return other_copy != disk.visible().names.end() &&
         IsIntactManifestCopy(disk.durable(), other_copy->first) &&
         !disk.durable().torn_files.contains(other_copy->second) &&
         !disk.HasPendingWrite(other_copy->second);
}

// Returns false if the sector is not a suitable target.
bool CorruptSector(DiskState& disk, Damage damage, const FileSector& sector, Random& random) {
  // Data that has not reached the device cannot be corrupted there.
  if (disk.HasPendingWrite(sector)) return false;
  const FileNumber file = sector.first;
  const uint64_t offset = sector.second * kDiskSectorSize;
  const std::string& contents = *disk.visible().contents[file];
  std::string bytes = contents.substr(offset, kDiskSectorSize);
  const std::string original_bytes = bytes;
  if (std::all_of(bytes.begin(), bytes.end(), [](char c) { return c == '\0'; })) return false;
  const uint64_t other_sector = random.Below(contents.size() / kDiskSectorSize + 1);
  SectorFault fault;
  switch (damage) {
    case Damage::kBitRot:
      bytes[random.Below(bytes.size())] ^= static_cast<char>(1 << random.Below(8));
      break;
    case Damage::kLostWrite:
      bytes.assign(bytes.size(), '\0');
      break;
    case Damage::kMisdirected:
      bytes.replace(0, bytes.size(), contents.substr(other_sector * kDiskSectorSize, bytes.size()));
      break;
    case Damage::kMisread:
      // Skip a sector that already has a fault. A misread returns another sector's data, which
      // might happen to match this sector's original bytes. Recovery would then miss the
      // corruption, and the node would stop when a later read returned different data. The node
      // would be right to stop, but the test would report a failure.
      if (disk.visible().faults.contains(sector)) return false;
      fault = {SectorFault::Kind::kMisread, other_sector};
      break;
    default:
      fault.kind = SectorFault::Kind::kUnreadable;
  }
  for (DiskImage* image : {&disk.visible(), &disk.durable()}) {
    image->faults[sector] = fault;
    const auto found = image->contents.find(file);
    if (bytes == original_bytes || found == image->contents.end()) continue;
    if (found->second->size() >= offset + bytes.size()) {
      found->second.Mutable().replace(offset, bytes.size(), bytes);
    }
  }
  return true;
}

void CorruptWholeFile(DiskState& disk, Damage damage, const std::string& path, Random& random) {
  const FileNumber file = disk.visible().names.at(path);
  for (DiskImage* image : {&disk.visible(), &disk.durable()}) {
    image->faults[{file, 0}] = SectorFault();
    if (damage == Damage::kMissing) {
      image->names.erase(path);
    } else if (const auto found = image->contents.find(file);
               found != image->contents.end() && !found->second->empty()) {
      found->second.Mutable().resize(random.Below(found->second->size()));
    }
  }
}

}  // namespace

std::string CorruptRandomFile(DiskState& disk, Damage damage, const std::string& root,
                              Random& random) {
  const std::vector<std::string> paths = disk.visible().PathsUnder(root);
  for (int i = 0; i < kMaxCorruptionAttempts && !paths.empty(); ++i) {
    const std::string& path = paths[random.Below(paths.size())];
    const FileNumber file = disk.visible().names.at(path);
    const uint64_t size = disk.visible().contents[file]->size();
    if (size == 0) continue;
    // A rename that is still pending would bring a deleted file back, which no disk does.
    const auto durable = disk.durable().names.find(path);
    const bool is_name_durable = durable != disk.durable().names.end() && durable->second == file;
    if (damage == Damage::kMissing && !is_name_durable) {
      disk.Issue({.kind = DiskOperation::Kind::kSyncDir, .path = DirectoryOf(path)});
      disk.Settle();
    }
    if (AffectsWholeFile(damage)) {
      CorruptWholeFile(disk, damage, path, random);
      return path;
    }
    const uint64_t sector = random.Below((size + kDiskSectorSize - 1) / kDiskSectorSize);
    if (CorruptSector(disk, damage, {file, sector}, random)) {
      return absl::StrCat(path, "@", sector * kDiskSectorSize);
    }
  }
  return "";
}

std::string CorruptRandomLogFile(DiskState& disk, Damage damage, const std::string& dir,
                                 Random& random) {
  for (int i = 0; i < kMaxCorruptionAttempts; ++i) {
    const std::string path = PickLogFile(disk.visible(), damage, dir, random);
    if (path.empty()) continue;
    const FileNumber file = disk.visible().names.at(path);
    const uint64_t size = disk.visible().contents[file]->size();
    if (size == 0) continue;
    if (AffectsWholeFile(damage)) {
      if (IsManifestCopy(path) && !MayCorruptManifestCopy(disk, path)) continue;
      CorruptWholeFile(disk, damage, path, random);
      return path;
    }
    const uint64_t sector = random.Below((size + kDiskSectorSize - 1) / kDiskSectorSize);
    const bool may_corrupt = IsManifestCopy(path) ? MayCorruptManifestCopy(disk, path)
                                                  : !disk.HasRecentWrite({file, sector});
    if (may_corrupt && CorruptSector(disk, damage, {file, sector}, random)) {
      return absl::StrCat(path, "@", sector * kDiskSectorSize);
    }
  }
  return "";
}

}  // namespace synod::storage
