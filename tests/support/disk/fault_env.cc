#include "tests/support/disk/fault_env.h"

#include <algorithm>
#include <initializer_list>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"

namespace synod::storage {
namespace {

absl::Status NoSuchFileError(const std::string& path) {
  return absl::NotFoundError(absl::StrCat(path, ": no such file"));
}

}  // namespace

class FaultEnv::OpenFile final : public File {
 public:
  OpenFile(FaultEnv& env, FileNumber file) : env_(env), file_(file) {}

  absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
    // A write that fails because of FailFrom() still reaches the page cache.
    const absl::Status injected_status = env_.CountOperation();
    const absl::Status status = env_.Issue({.kind = DiskOperation::Kind::kWrite,
                                            .file = file_,
                                            .offset = offset,
                                            .data = std::string(data)});
    return status.ok() ? injected_status : status;
  }

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    if (env_.on_next_read) std::exchange(env_.on_next_read, nullptr)();
    return env_.Read(file_, offset, size);
  }

  absl::Status Sync() override {
    absl::Status status = env_.CountOperation();
    if (status.ok()) status = env_.Issue({.kind = DiskOperation::Kind::kSync, .file = file_});
    if (status.ok()) ++env_.file_sync_count_;
    return status;
  }

  absl::StatusOr<uint64_t> Size() const override {
    return env_.disk_.visible().contents[file_]->size();
  }

 private:
  FaultEnv& env_;
  const FileNumber file_;
};

std::unique_ptr<FaultEnv> FaultEnv::Clone() const {
  auto clone = std::make_unique<FaultEnv>();
  // The copy must be deep, because a caller may still modify a file through a reference that
  // Contents() returned.
  clone->disk_.Reset(disk_.visible().DeepCopy());
  clone->directories_ = directories_;
  clone->next_file_number_ = next_file_number_;
  return clone;
}

void FaultEnv::KillProcess() {
  process_alive_ = false;
  disk_.KillProcess(random_);
}

void FaultEnv::LosePower() {
  process_alive_ = false;
  disk_.LosePower(random_, DiskState::SurvivalProbabilities());
}

void FaultEnv::StartProcess() {
  process_alive_ = true;
  first_failing_operation_.reset();
}

void FaultEnv::RestartProcess() {
  KillProcess();
  StartProcess();
}

void FaultEnv::PowerCycle(Random& random) {
  DiskState::SurvivalProbabilities probabilities;
  probabilities.directory_change = random.NextDouble();
  // Often keep all unsynced sectors, or none. These two cases would be rare if the outcome were
  // always drawn separately for each sector.
  probabilities.sector = random.Chance(0.3) ? 1 : random.Chance(0.3) ? 0 : random.NextDouble();
  disk_.LosePower(random, probabilities);
  // The power loss may have restored a removed file. Recreate the directory of any such file.
  for (const std::string& path : Paths()) CreateDirs(DirectoryOf(path)).IgnoreError();
  StartProcess();
}

void FaultEnv::FailFrom(uint64_t operation) {
  operation_count_ = 0;
  first_failing_operation_ = operation;
}

void FaultEnv::MakeUnreadable(const std::string& path, uint64_t offset, uint64_t size) {
  const FileNumber file = disk_.visible().names.at(path);
  for (uint64_t sector = offset / kDiskSectorSize; sector * kDiskSectorSize < offset + size;
       ++sector) {
    for (DiskImage* image : {&disk_.visible(), &disk_.durable()}) {
      image->faults[{file, sector}].kind = SectorFault::Kind::kUnreadable;
    }
  }
}

void FaultEnv::Wipe() {
  disk_.Reset(DiskImage());
  directories_.clear();
}

void FaultEnv::WipeUnder(const std::string& root) {
  disk_.RemoveUnder(root);
  std::erase_if(directories_, [&](const std::string& dir) { return IsAtOrBelow(dir, root); });
}

std::vector<std::string> FaultEnv::Paths() const {
  std::vector<std::string> paths;
  for (const auto& [path, file] : disk_.visible().names) paths.push_back(path);
  return paths;
}

std::string& FaultEnv::Contents(const std::string& path) {
  DiskImage& visible = disk_.visible();
  return visible.contents[visible.names.at(path)].Mutable();
}

absl::StatusOr<std::unique_ptr<File>> FaultEnv::Open(const std::string& path) {
  const auto found = disk_.visible().names.find(path);
  if (found == disk_.visible().names.end()) return NoSuchFileError(path);
  return std::make_unique<OpenFile>(*this, found->second);
}

absl::StatusOr<std::unique_ptr<File>> FaultEnv::CreateZeroed(const std::string& path,
                                                             uint64_t size) {
  if (absl::Status status = CountOperation(); !status.ok()) return status;
  if (disk_.visible().names.contains(path)) {
    return absl::AlreadyExistsError(absl::StrCat(path, ": already exists"));
  }
  const FileNumber file = next_file_number_++;
  absl::Status status = Issue({.kind = DiskOperation::Kind::kLink, .file = file, .path = path});
  if (!status.ok()) return status;
  status =
      Issue({.kind = DiskOperation::Kind::kWrite, .file = file, .data = std::string(size, '\0')});
  if (!status.ok()) return status;
  return std::make_unique<OpenFile>(*this, file);
}

absl::Status FaultEnv::Rename(const std::string& from, const std::string& to) {
  if (absl::Status status = CountOperation(); !status.ok()) return status;
  const auto found = disk_.visible().names.find(from);
  if (found == disk_.visible().names.end()) return NoSuchFileError(from);
  return Issue(
      {.kind = DiskOperation::Kind::kRename, .file = found->second, .path = to, .old_path = from});
}

absl::Status FaultEnv::Remove(const std::string& path) {
  if (absl::Status status = CountOperation(); !status.ok()) return status;
  if (process_alive_ && directories_.contains(path)) {
    if (!disk_.visible().PathsUnder(path).empty()) {
      return absl::FailedPreconditionError(absl::StrCat(path, ": not empty"));
    }
    directories_.erase(path);
    return absl::OkStatus();
  }
  if (!disk_.visible().names.contains(path)) return NoSuchFileError(path);
  return Issue({.kind = DiskOperation::Kind::kUnlink, .path = path});
}

absl::Status FaultEnv::SyncDir(const std::string& dir) {
  if (absl::Status status = CountOperation(); !status.ok()) return status;
  return Issue({.kind = DiskOperation::Kind::kSyncDir, .path = dir});
}

absl::Status FaultEnv::CreateDirs(const std::string& dir) {
  for (std::string path = dir; !path.empty(); path = DirectoryOf(path)) directories_.insert(path);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> FaultEnv::List(const std::string& dir) {
  if (!directories_.contains(dir)) {
    return absl::NotFoundError(absl::StrCat(dir, ": no such directory"));
  }
  std::set<std::string> names;
  for (const auto& [path, file] : disk_.visible().names) {
    if (DirectoryOf(path) == dir) names.insert(path.substr(dir.size() + 1));
  }
  for (const std::string& path : directories_) {
    if (DirectoryOf(path) == dir) names.insert(path.substr(dir.size() + 1));
  }
  return std::vector<std::string>(names.begin(), names.end());
}

absl::Status FaultEnv::CountOperation() {
  ++operation_count_;
  if (first_failing_operation_ && operation_count_ >= *first_failing_operation_)
    return absl::InternalError("injected failure");
  return absl::OkStatus();
}

absl::Status FaultEnv::Issue(DiskOperation operation) {
  if (!process_alive_) return absl::CancelledError("the process is dead");
  if (absl::Status status = InjectError(operation); !status.ok()) return status;
  disk_.Issue(std::move(operation));
  return absl::OkStatus();
}

absl::Status FaultEnv::InjectError(const DiskOperation& operation) {
  using Kind = DiskOperation::Kind;
  const bool needs_space =
      operation.kind == Kind::kLink ||
      (operation.kind == Kind::kWrite &&
       operation.offset + operation.data.size() > disk_.visible().contents[operation.file]->size());
  if (error_mode_ == ErrorMode::kFull && needs_space) {
    disk_.Report(DiskEvent::kDiskFull);
    return absl::ResourceExhaustedError("no space left on device");
  }
  const bool is_sync = operation.kind == Kind::kSync || operation.kind == Kind::kSyncDir;
  if (error_mode_ != (is_sync ? ErrorMode::kSyncsFail : ErrorMode::kWritesFail)) {
    return absl::OkStatus();
  }
  disk_.Report(is_sync ? DiskEvent::kSyncFailed : DiskEvent::kWriteFailed);
  if (operation.kind == Kind::kSync) disk_.FailSync(operation.file);
  return absl::UnavailableError("input/output error");
}

absl::StatusOr<std::string> FaultEnv::Read(FileNumber file, uint64_t offset, size_t size) {
  DiskImage& visible = disk_.visible();
  const std::string& contents = *visible.contents[file];
  if (offset >= contents.size()) return std::string();
  std::string bytes = contents.substr(offset, size);
  if (bytes.empty() || visible.faults.empty()) return bytes;
  for (uint64_t sector = offset / kDiskSectorSize; sector * kDiskSectorSize < offset + bytes.size();
       ++sector) {
    const auto found = visible.faults.find({file, sector});
    if (found == visible.faults.end()) continue;
    const SectorFault fault = found->second;
    if (fault.kind == SectorFault::Kind::kUnreadable) {
      return IoError(EIO, "read");
    }
    if (fault.kind != SectorFault::Kind::kMisread) continue;
    const std::string misread_bytes = contents.substr(
        std::min<size_t>(fault.misread_sector * kDiskSectorSize, contents.size()), kDiskSectorSize);
    for (size_t i = 0; i < misread_bytes.size(); ++i) {
      const uint64_t file_offset = sector * kDiskSectorSize + i;
      if (file_offset >= offset && file_offset - offset < bytes.size()) {
        bytes[file_offset - offset] = misread_bytes[i];
      }
    }
    // The fault is transient, so the next read returns the actual contents.
    visible.faults.erase(found);
    disk_.durable().faults.erase({file, sector});
  }
  return bytes;
}

}  // namespace synod::storage
