// Corruption injection for the simulated disk.
#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "tests/sim/world/disk.h"

namespace synod::sim {
namespace {

constexpr int kDamageAttempts = 32;

bool IsSegment(absl::string_view path) {
  return absl::EndsWith(path, ".log") || absl::EndsWith(path, ".ids");
}

bool IsManifest(absl::string_view path) {
  return absl::EndsWith(path, "/manifest-a") || absl::EndsWith(path, "/manifest-b");
}

std::string OtherManifest(std::string path) {
  path.back() = path.back() == 'a' ? 'b' : 'a';
  return path;
}

}  // namespace

// Picks a random file to corrupt, usually a segment and occasionally a manifest copy.
std::string Disk::PickFile(Damage damage, const std::string& dir, Random& random) const {
  std::vector<std::string> segments;
  std::vector<std::string> manifests;
  for (const auto& [path, number] : visible_.names) {
    if (DirectoryOf(path) != dir) continue;
    if (IsSegment(path)) segments.push_back(path);
    if (IsManifest(path)) manifests.push_back(path);
  }
  if (!manifests.empty() && (segments.empty() || random.Chance(0.2))) {
    return manifests[random.Below(manifests.size())];
  }
  // Never truncate or delete the newest segment's files, because an empty segment is
  // indistinguishable from one that was never written.
  if (damage >= Damage::kTruncated && !segments.empty()) {
    const std::string newest_segment = segments.back().substr(0, segments.back().rfind('.'));
    std::erase_if(segments,
                  [&](const std::string& path) { return absl::StartsWith(path, newest_segment); });
  }
  return segments.empty() ? "" : segments[random.Below(segments.size())];
}

bool Disk::HasIntactManifest(const std::string& path) const {
  const auto found = durable_.names.find(path);
  if (found == durable_.names.end() || durable_.HasFaults(found->second)) return false;
  // A manifest that was created but not yet written starts with zeros.
  const auto content = durable_.contents.find(found->second);
  return content != durable_.contents.end() && !content->second->empty() &&
         content->second->front() != '\0';
}

bool Disk::IsLastManifestCopy(FileNumber file) const {
  for (const auto& [path, number] : durable_.names) {
    if (number == file && IsManifest(path)) {
      return HasIntactManifest(path) && !HasIntactManifest(OtherManifest(path));
    }
  }
  return false;
}

// Returns true if the file has unsettled or unsynced writes.
bool Disk::HasPendingWrites(FileNumber file) const {
  const auto is_write_to_file = [file](const Operation& operation) {
    return operation.kind == Operation::Kind::kWrite && operation.file == file;
  };
  return std::any_of(unsynced_.begin(), unsynced_.end(), is_write_to_file) ||
         std::any_of(journal_.begin(), journal_.end(), is_write_to_file);
}

bool Disk::MayCorrupt(const std::string& path, uint64_t sector) const {
  const FileNumber file = visible_.names.at(path);
  if (IsManifest(path)) {
    const auto other = visible_.names.find(OtherManifest(path));
    return other != visible_.names.end() && HasIntactManifest(other->first) &&
           !durable_.torn_files.contains(other->second) && !HasPendingWrites(other->second);
  }
  const auto recent = recent_writes_.find(file);
  if (recent == recent_writes_.end()) return true;
  return std::none_of(recent->second.begin(), recent->second.end(), [&](const Extent& extent) {
    return extent.begin < (sector + 1) * kSectorSize && sector * kSectorSize < extent.end;
  });
}

bool Disk::CorruptSector(Damage damage, const Sector& sector, Random& random) {
  const auto [file, number] = sector;
  const uint64_t offset = number * kSectorSize;
  // Data that has not reached the device cannot be corrupted there.
  for (const auto* operations : {&unsynced_, &journal_}) {
    for (const Operation& operation : *operations) {
      if (operation.kind == Operation::Kind::kWrite && operation.file == file &&
          operation.offset < offset + kSectorSize &&
          offset < operation.offset + operation.data.size()) {
        return false;
      }
    }
  }
  const std::string& content = *visible_.contents[file];
  std::string bytes = content.substr(offset, kSectorSize);
  const std::string original_bytes = bytes;
  if (std::all_of(bytes.begin(), bytes.end(), [](char c) { return c == '\0'; })) return false;
  const uint64_t other_sector = random.Below(content.size() / kSectorSize + 1);
  FaultySector faulty_sector;
  switch (damage) {
    case Damage::kBitRot:
      bytes[random.Below(bytes.size())] ^= static_cast<char>(1 << random.Below(8));
      break;
    case Damage::kLostWrite:
      bytes.assign(bytes.size(), '\0');
      break;
    case Damage::kMisdirected:
      bytes.replace(0, bytes.size(), content.substr(other_sector * kSectorSize, bytes.size()));
      break;
    case Damage::kMisread:
      // A misread could return the original bytes by chance and hide earlier corruption from the
      // scan. The node would then stop at its second read, which is the correct response to data
      // that changes during startup.
      if (visible_.faults.contains(sector)) return false;
      faulty_sector = {SectorFault::kMisread, other_sector};
      break;
    default:
      faulty_sector.fault = SectorFault::kUnreadable;
  }
  for (Layer* layer : {&visible_, &durable_}) {
    layer->faults[sector] = faulty_sector;
    const auto found = layer->contents.find(file);
    if (bytes == original_bytes || found == layer->contents.end()) continue;
    if (found->second->size() >= offset + bytes.size()) {
      found->second.Mutable().replace(offset, bytes.size(), bytes);
    }
  }
  return true;
}

void Disk::CorruptFile(Damage damage, const std::string& path, Random& random) {
  const FileNumber file = visible_.names.at(path);
  for (Layer* layer : {&visible_, &durable_}) {
    layer->faults[{file, 0}] = FaultySector();
    if (damage == Damage::kMissing) {
      layer->names.erase(path);
    } else if (const auto found = layer->contents.find(file);
               found != layer->contents.end() && !found->second->empty()) {
      found->second.Mutable().resize(random.Below(found->second->size()));
    }
  }
}

std::string Disk::CorruptUnder(Damage damage, const std::string& path, Random random) {
  const std::vector<std::string> paths = PathsUnder(path);
  for (int i = 0; i < kDamageAttempts && !paths.empty(); ++i) {
    const std::string& target = paths[random.Below(paths.size())];
    const FileNumber file = visible_.names.at(target);
    const uint64_t size = visible_.contents[file]->size();
    if (size == 0) continue;
    if (damage >= Damage::kTruncated) {
      CorruptFile(damage, target, random);
      return target;
    }
    const uint64_t sector = random.Below((size + kSectorSize - 1) / kSectorSize);
    if (CorruptSector(damage, {file, sector}, random)) {
      return absl::StrCat(target, "@", sector * kSectorSize);
    }
  }
  return "";
}

std::string Disk::CorruptLog(Damage damage, const std::string& dir, Random random) {
  for (int i = 0; i < kDamageAttempts; ++i) {
    const std::string path = PickFile(damage, dir, random);
    if (path.empty()) continue;
    const FileNumber file = visible_.names.at(path);
    const uint64_t size = visible_.contents[file]->size();
    if (size == 0) continue;
    if (damage >= Damage::kTruncated) {
      if (IsManifest(path) && !MayCorrupt(path, 0)) continue;
      CorruptFile(damage, path, random);
      return path;
    }
    const uint64_t sector = random.Below((size + kSectorSize - 1) / kSectorSize);
    if (MayCorrupt(path, sector) && CorruptSector(damage, {file, sector}, random)) {
      return absl::StrCat(path, "@", sector * kSectorSize);
    }
  }
  return "";
}

}  // namespace synod::sim
