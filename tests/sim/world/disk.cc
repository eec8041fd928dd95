#include "tests/sim/world/disk.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"

namespace synod::sim {
namespace {

// Returns the number of bytes from `offset` to the next sector boundary.
size_t BytesToSectorEnd(uint64_t offset) {
  return kSectorSize - offset % kSectorSize;
}

}  // namespace

class Disk::OpenFile final : public storage::File {
 public:
  OpenFile(Disk& disk, FileNumber number) : disk_(disk), number_(number) {}

  absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
    return disk_.Issue({Operation::Kind::kWrite, number_, offset, std::string(data), {}});
  }

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    return disk_.Read(number_, offset, size);
  }

  absl::Status Sync() override { return disk_.Issue({Operation::Kind::kSync, number_, 0, "", {}}); }

  absl::StatusOr<uint64_t> Size() const override {
    return disk_.visible_.contents[number_]->size();
  }

 private:
  Disk& disk_;
  const FileNumber number_;
};

void Disk::Layer::Write(const Operation& write) {
  std::string& content = contents[write.file].Mutable();
  if (content.size() < write.offset) content.resize(write.offset);
  content.replace(write.offset, write.data.size(), write.data);
  if (!torn_files.empty()) torn_files.erase(write.file);
  if (write.torn) torn_files.insert(write.file);
  if (faults.empty()) return;
  const uint64_t end = write.offset + write.data.size();
  faults.erase(faults.lower_bound({write.file, write.offset / kSectorSize}),
               faults.lower_bound({write.file, (end + kSectorSize - 1) / kSectorSize}));
}

bool Disk::Layer::HasFaults(FileNumber file) const {
  const auto first = faults.lower_bound({file, 0});
  return first != faults.end() && first->first.first == file;
}

std::string Disk::DirectoryOf(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == std::string::npos ? std::string() : path.substr(0, slash);
}

// The kernel marks pages as clean after a failed write-back, so they are written again only if they
// are modified again (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
void Disk::MarkSyncFailed(FileNumber file, std::vector<Operation>& operations) {
  std::vector<Operation> split_operations;
  for (Operation& operation : operations) {
    if (operation.kind != Operation::Kind::kWrite || operation.file != file) {
      split_operations.push_back(std::move(operation));
      continue;
    }
    for (size_t bytes_done = 0; bytes_done < operation.data.size();) {
      const uint64_t offset = operation.offset + bytes_done;
      const size_t size = std::min(BytesToSectorEnd(offset), operation.data.size() - bytes_done);
      split_operations.push_back({operation.kind,
                                  file,
                                  offset,
                                  operation.data.substr(bytes_done, size),
                                  {},
                                  true,
                                  operation.torn});
      bytes_done += size;
    }
  }
  operations = std::move(split_operations);
}

absl::Status Disk::InjectError(const Operation& operation) {
  using Kind = Operation::Kind;
  if (!process_alive_) return absl::CancelledError("the process is dead");
  const bool needs_space =
      operation.kind == Kind::kLink ||
      (operation.kind == Kind::kWrite &&
       operation.offset + operation.data.size() > visible_.contents[operation.file]->size());
  if (error_mode_ == ErrorMode::kFull && needs_space) {
    coverage_.Hit(CoveragePoint::kDiskFull);
    return absl::ResourceExhaustedError("no space left on device");
  }
  const bool is_sync = operation.kind == Kind::kSync || operation.kind == Kind::kSyncDir;
  if (error_mode_ != (is_sync ? ErrorMode::kSyncsFail : ErrorMode::kWritesFail))
    return absl::OkStatus();
  coverage_.Hit(is_sync ? CoveragePoint::kSyncFailed : CoveragePoint::kWriteFailed);
  if (operation.kind == Kind::kSync) {
    any_sync_failed_ = true;
    MarkSyncFailed(operation.file, unsynced_);
    MarkSyncFailed(operation.file, journal_);
  }
  return absl::UnavailableError("input/output error");
}

absl::StatusOr<std::string> Disk::Read(FileNumber file, uint64_t offset, size_t size) {
  const std::string& content = *visible_.contents[file];
  if (offset >= content.size()) return std::string();
  std::string bytes = content.substr(offset, size);
  if (bytes.empty() || visible_.faults.empty()) return bytes;
  for (uint64_t sector = offset / kSectorSize; sector * kSectorSize < offset + bytes.size();
       ++sector) {
    const auto faulty_sector = visible_.faults.find({file, sector});
    if (faulty_sector == visible_.faults.end()) continue;
    if (faulty_sector->second.fault == SectorFault::kUnreadable)
      return absl::DataLossError("input/output error");
    if (faulty_sector->second.fault != SectorFault::kMisread) continue;
    const std::string misread_bytes = content.substr(
        std::min<size_t>(faulty_sector->second.misread_sector * kSectorSize, content.size()),
        kSectorSize);
    for (size_t i = 0; i < misread_bytes.size(); ++i) {
      const uint64_t position = sector * kSectorSize + i;
      if (position >= offset && position - offset < bytes.size())
        bytes[position - offset] = misread_bytes[i];
    }
    // The fault is transient, so the next read returns the actual contents.
    visible_.faults.erase(faulty_sector);
    durable_.faults.erase({file, sector});
  }
  return bytes;
}

void Disk::MarkDirty(const Operation& write) {
  if (!any_sync_failed_ || write.data.empty()) return;
  const uint64_t first_sector = write.offset / kSectorSize;
  const uint64_t last_sector = (write.offset + write.data.size() - 1) / kSectorSize;
  for (auto* operations : {&unsynced_, &journal_}) {
    for (Operation& earlier : *operations) {
      const uint64_t sector = earlier.offset / kSectorSize;
      if (earlier.sync_failed && earlier.file == write.file && first_sector <= sector &&
          sector <= last_sector) {
        earlier.sync_failed = false;
      }
    }
  }
}

absl::Status Disk::Issue(Operation operation) {
  if (absl::Status error = InjectError(operation); !error.ok()) return error;
  if (operation.kind == Operation::Kind::kWrite) {
    const uint64_t end = operation.offset + operation.data.size();
    auto& recent = recent_writes_[operation.file];
    recent = {Extent{operation.offset, end}, recent[0]};
    MarkDirty(operation);
  }
  ApplyToLayer(visible_, operation);
  journal_.push_back(std::move(operation));
  return absl::OkStatus();
}

void Disk::ApplyToLayer(Layer& layer, const Operation& operation) {
  switch (operation.kind) {
    case Operation::Kind::kWrite:
      layer.Write(operation);
      break;
    case Operation::Kind::kLink:
      layer.names[operation.data] = operation.file;
      break;
    case Operation::Kind::kUnlink:
      layer.names.erase(operation.data);
      break;
    case Operation::Kind::kRename:
      layer.names.erase(operation.from);
      layer.names[operation.data] = operation.file;
      break;
    case Operation::Kind::kSync:
    case Operation::Kind::kSyncDir:
      break;
  }
}

void Disk::SettleOperation(Operation operation) {
  using Kind = Operation::Kind;
  if (operation.kind != Kind::kSync && operation.kind != Kind::kSyncDir) {
    unsynced_.push_back(std::move(operation));
    return;
  }
  if (operation.kind == Kind::kSync ? ignores_file_syncs_ : ignores_directory_syncs_) return;
  const auto is_covered = [&operation](const Operation& earlier) {
    if (operation.kind == Kind::kSync) {
      return earlier.kind == Kind::kWrite && earlier.file == operation.file && !earlier.sync_failed;
    }
    return earlier.kind != Kind::kWrite && DirectoryOf(earlier.data) == operation.data;
  };
  for (const Operation& earlier : unsynced_) {
    if (is_covered(earlier)) ApplyToLayer(durable_, earlier);
  }
  unsynced_.erase(std::remove_if(unsynced_.begin(), unsynced_.end(), is_covered), unsynced_.end());
}

void Disk::Settle() {
  for (Operation& operation : journal_) SettleOperation(std::move(operation));
  journal_.clear();
}

void Disk::StopAtRandomPoint() {
  journal_.resize(random_.Between(0, journal_.size()));
  if (journal_.empty()) return;
  Operation last_operation = std::move(journal_.back());
  journal_.pop_back();
  Settle();
  // The last write may be torn. A write to the only intact manifest copy is treated as atomic.
  if (last_operation.kind == Operation::Kind::kWrite && !IsLastManifestCopy(last_operation.file)) {
    last_operation.data.resize(random_.Between(0, last_operation.data.size()));
    last_operation.torn = true;
  }
  SettleOperation(std::move(last_operation));
}

void Disk::ResolveUnsyncedWrites() {
  // A journaling file system loses only a suffix of the directory changes, but can lose any file
  // data.
  bool keep_directory_changes = true;
  for (const Operation& operation : unsynced_) {
    if (operation.kind != Operation::Kind::kWrite) {
      keep_directory_changes = keep_directory_changes && random_.Chance(0.5);
      if (keep_directory_changes) {
        ApplyToLayer(durable_, operation);
      } else {
        coverage_.Hit(CoveragePoint::kDirectoryEntryLost);
      }
      continue;
    }
    if (IsLastManifestCopy(operation.file)) continue;
    for (size_t bytes_done = 0; bytes_done < operation.data.size();) {
      const size_t chunk_size = std::min(BytesToSectorEnd(operation.offset + bytes_done),
                                         operation.data.size() - bytes_done);
      size_t kept_bytes = 0;
      if (random_.Chance(0.5))
        kept_bytes = random_.Chance(0.8) ? chunk_size : random_.Below(chunk_size + 1);
      if (kept_bytes == 0) coverage_.Hit(CoveragePoint::kSectorLost);
      if (kept_bytes > 0 && kept_bytes < chunk_size) coverage_.Hit(CoveragePoint::kWriteTorn);
      if (kept_bytes > 0) {
        durable_.Write({Operation::Kind::kWrite,
                        operation.file,
                        operation.offset + bytes_done,
                        operation.data.substr(bytes_done, kept_bytes),
                        {},
                        false,
                        true});
      }
      bytes_done += chunk_size;
    }
  }
  unsynced_.clear();
}

void Disk::ResetToDurableState() {
  // Drop files that have no directory entry.
  std::map<FileNumber, Content> reachable_files;
  for (const auto& [path, number] : durable_.names)
    reachable_files[number] = durable_.contents[number];
  durable_.contents = std::move(reachable_files);
  visible_ = durable_;
}

void Disk::KillProcess() {
  process_alive_ = false;
  StopAtRandomPoint();
  // The page cache keeps every write that reached the kernel, although the data is not durable yet.
  visible_ = durable_;
  for (const Operation& operation : unsynced_) ApplyToLayer(visible_, operation);
}

void Disk::Wipe() {
  visible_ = Layer();
  durable_ = Layer();
  directories_.clear();
  journal_.clear();
  unsynced_.clear();
  recent_writes_.clear();
}

bool Disk::IsUnder(const std::string& name, const std::string& path) {
  return name == path || absl::StartsWith(name, path + "/");
}

std::vector<std::string> Disk::PathsUnder(const std::string& path) const {
  std::vector<std::string> paths;
  for (const auto& [name, number] : visible_.names) {
    if (IsUnder(name, path)) paths.push_back(name);
  }
  return paths;
}

void Disk::WipeUnder(const std::string& path) {
  for (Layer* layer : {&visible_, &durable_}) {
    std::erase_if(layer->names, [&](const auto& entry) { return IsUnder(entry.first, path); });
  }
  std::erase_if(directories_, [&](const std::string& dir) { return IsUnder(dir, path); });
  for (auto* operations : {&unsynced_, &journal_}) {
    std::erase_if(*operations, [&](const Operation& operation) {
      return operation.kind != Operation::Kind::kWrite && IsUnder(operation.data, path);
    });
  }
}

void Disk::LosePower() {
  process_alive_ = false;
  StopAtRandomPoint();
  ResolveUnsyncedWrites();
  ResetToDurableState();
}

absl::StatusOr<std::unique_ptr<storage::File>> Disk::Open(const std::string& path) {
  const auto found = visible_.names.find(path);
  if (found == visible_.names.end())
    return absl::NotFoundError(absl::StrCat(path, ": no such file"));
  return std::make_unique<OpenFile>(*this, found->second);
}

absl::StatusOr<std::unique_ptr<storage::File>> Disk::CreateZeroed(const std::string& path,
                                                                  uint64_t size) {
  if (visible_.names.contains(path)) {
    return absl::AlreadyExistsError(absl::StrCat(path, ": already exists"));
  }
  const FileNumber number = next_file_++;
  absl::Status status = Issue({Operation::Kind::kLink, number, 0, path, {}});
  if (status.ok())
    status = Issue({Operation::Kind::kWrite, number, 0, std::string(size, '\0'), {}});
  if (!status.ok()) return status;
  return std::make_unique<OpenFile>(*this, number);
}

absl::Status Disk::Rename(const std::string& from, const std::string& to) {
  const auto found = visible_.names.find(from);
  if (found == visible_.names.end())
    return absl::NotFoundError(absl::StrCat(from, ": no such file"));
  return Issue({Operation::Kind::kRename, found->second, 0, to, from});
}

absl::Status Disk::Remove(const std::string& path) {
  if (process_alive_ && directories_.contains(path)) {
    if (!PathsUnder(path).empty()) return absl::FailedPreconditionError(path + ": not empty");
    directories_.erase(path);
    return absl::OkStatus();
  }
  if (!visible_.names.contains(path))
    return absl::NotFoundError(absl::StrCat(path, ": no such file"));
  return Issue({Operation::Kind::kUnlink, 0, 0, path, {}});
}

absl::Status Disk::SyncDir(const std::string& dir) {
  return Issue({Operation::Kind::kSyncDir, 0, 0, dir, {}});
}

absl::Status Disk::CreateDirs(const std::string& dir) {
  for (std::string path = dir; !path.empty(); path = DirectoryOf(path)) directories_.insert(path);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> Disk::List(const std::string& dir) {
  if (!directories_.contains(dir))
    return absl::NotFoundError(absl::StrCat(dir, ": no such directory"));
  std::set<std::string> names;
  for (const auto& [path, number] : visible_.names) {
    if (DirectoryOf(path) == dir) names.insert(path.substr(dir.size() + 1));
  }
  for (const std::string& path : directories_) {
    if (DirectoryOf(path) == dir) names.insert(path.substr(dir.size() + 1));
  }
  return std::vector<std::string>(names.begin(), names.end());
}

}  // namespace synod::sim
