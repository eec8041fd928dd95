#include "services/storage/engine/value_log.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/media.h"

namespace synod::storage {
namespace {

// Makes a missing or unreadable file count as damage, which a verified copy may replace.
absl::Status ToReadError(const absl::Status& status) {
  if (!IsCorruptOrUnreadable(status) && !absl::IsNotFound(status)) return status;
  return WithIoErrorClass(absl::DataLossError(absl::StrCat("engine: ", status.message())),
                          IoErrorClassOf(status));
}

absl::Status MissingFileError(absl::string_view name) {
  return absl::DataLossError(absl::StrCat("engine: value log file ", name, " is missing"));
}

// A missing or truncated file costs only its values, which are repaired like any others. After a
// crash, a file may also be longer than the manifest says. The excess is never read.
absl::Status CreateIfMissing(Env& env, const std::string& path) {
  const absl::Status status = env.OpenForReading(path).status();
  return absl::IsNotFound(status) ? env.Allocate(path, 0).status() : status;
}

}  // namespace

ValueFile::ValueFile(ValueDirectory* directory, ValueExtent stored)
    : directory_(*directory),
      number_(stored.file),
      path_(absl::StrCat(directory->path, "/", ValueFileName(stored.file))),
      is_preloaded_((stored.end() + kBlockBytes - 1) / kBlockBytes),
      size_(stored.size),
      written_bytes_(stored.size) {}

ValueFile::~ValueFile() {
  if (reader_ != nullptr) ++directory_.free_descriptors;
}

uint32_t ValueFile::buffered_bytes() const {
  absl::MutexLock lock(&mutex_);
  return size_ - written_bytes_;
}

void ValueFile::Append(absl::string_view bytes) {
  while (!bytes.empty()) {
    absl::MutexLock lock(&mutex_);
    const uint32_t free_bytes = kBlockBytes - size_ % kBlockBytes;
    if (blocks_.empty() || free_bytes == kBlockBytes) blocks_.emplace_back().reserve(free_bytes);
    const absl::string_view part = bytes.substr(0, free_bytes);
    blocks_.back().append(part.data(), part.size());
    size_ += static_cast<uint32_t>(part.size());
    bytes.remove_prefix(part.size());
  }
}

absl::Status ValueFile::WriteUpTo(uint32_t end) {
  absl::MutexLock write_lock(&write_mutex_);
  while (written_bytes_ < end) {
    if (writer_ == nullptr) {
      ASSIGN_OR_RETURN(writer_, directory_.env->CreateZeroed(path_, 0));
    }
    absl::string_view bytes;
    {
      absl::MutexLock lock(&mutex_);
      bytes = blocks_.front();
    }
    RETURN_IF_ERROR(writer_->WriteAt(written_bytes_, bytes));
    // Start writing these bytes to the disk now. Otherwise, Sync() would submit the whole file at
    // once and delay syncs of the acceptor log.
    writer_->StartWriteback(written_bytes_, bytes.size());
    absl::MutexLock lock(&mutex_);
    written_bytes_ += static_cast<uint32_t>(bytes.size());
    if (blocks_.front().erase(0, bytes.size()).empty()) blocks_.pop_front();
  }
  return absl::OkStatus();
}

absl::Status ValueFile::Sync(bool is_final) {
  std::shared_ptr<File> writer;
  {
    absl::MutexLock lock(&write_mutex_);
    writer = writer_;
    if (is_final) writer_ = nullptr;
  }
  return writer == nullptr ? absl::OkStatus() : writer->Sync();
}

absl::StatusOr<std::string> ValueFile::Read(uint32_t offset, uint32_t size) const {
  const uint64_t end = std::min<uint64_t>(uint64_t{offset} + size, size_);
  if (end <= offset) return std::string();
  uint64_t written_end = end;
  std::string buffered;
  if (end > written_bytes_) {
    absl::MutexLock lock(&mutex_);
    written_end = std::min<uint64_t>(end, written_bytes_);
    uint64_t block_offset = written_bytes_;
    for (auto block = blocks_.begin(); block_offset < end; ++block) {
      const uint64_t from = std::max<uint64_t>(offset, block_offset);
      if (from < block_offset + block->size()) {
        buffered.append(*block, from - block_offset, end - from);
      }
      block_offset += block->size();
    }
  }
  if (written_end <= offset) return buffered;
  if (size < kBlockBytes && !UncachedReads::is_enabled()) Preload(offset);
  auto bytes = ReadWritten(offset, static_cast<uint32_t>(written_end - offset));
  if (bytes.ok()) bytes->append(buffered);
  return bytes;
}

bool ValueFile::Prefetch(uint32_t offset, uint32_t size) const {
  const auto file = OpenForReading();
  return file.ok() && (*file)->Prefetch(offset, size);
}

void ValueFile::Preload(uint32_t offset) const {
  const uint32_t block = offset / kBlockBytes;
  if (block >= is_preloaded_.size() || is_preloaded_[block]) return;
  is_preloaded_[block] = true;
  const uint32_t start = block * kBlockBytes;
  ReadWritten(start, std::min(kBlockBytes, size_ - start)).IgnoreError();
}

absl::StatusOr<std::string> ValueFile::ReadWritten(uint32_t offset, uint32_t size) const {
  const auto file = OpenForReading();
  if (!file.ok()) return ToReadError(file.status());
  absl::StatusOr<std::string> bytes = (*file)->ReadAt(offset, size);
  if (!bytes.ok()) return ToReadError(bytes.status());
  if (bytes->size() == size) return bytes;
  return absl::DataLossError(absl::StrCat("engine: ", path_, " is truncated"));
}

absl::StatusOr<std::shared_ptr<const File>> ValueFile::OpenForReading() const {
  // Reopen the file, because an open descriptor would hide that it has been deleted.
  if (UncachedReads::is_enabled()) return directory_.env->OpenForReading(path_);
  if (absl::ReaderMutexLock lock(&mutex_); reader_ != nullptr) return reader_;
  absl::StatusOr<std::shared_ptr<const File>> file = directory_.env->OpenForReading(path_);
  absl::MutexLock lock(&mutex_);
  if (!file.ok() || reader_ != nullptr) return file;
  if (--directory_.free_descriptors >= 0) {
    reader_ = *file;
  } else {
    ++directory_.free_descriptors;
  }
  return file;
}

// A record is a function of its value and address, so this restores the original bytes. Concurrent
// readers and the checkpoints that share the file need no synchronization.
absl::Status ValueFile::Rewrite(ValueExtent address, absl::string_view value) const {
  std::string record;
  if (AppendValueRecord({number_, address.offset}, value, record) != address)
    return absl::InvalidArgumentError("engine: the value does not fit its record");
  if (const uint32_t written_bytes = written_bytes_; written_bytes > address.offset) {
    const absl::StatusOr<std::unique_ptr<File>> file = directory_.env->Open(path_);
    if (!file.ok()) return ToReadError(file.status());
    const auto bytes = absl::string_view(record).substr(0, written_bytes - address.offset);
    {
      // Exclude other writers, because the write may cover adjacent records.
      absl::MutexLock lock(&write_mutex_);
      const absl::Status status = OverwriteDamage(**file, address.offset, bytes);
      if (!status.ok()) return ToReadError(status);
    }
    if (const absl::Status status = (*file)->Sync(); !status.ok()) return ToReadError(status);
  }
  const UncachedReads uncached;
  ASSIGN_OR_RETURN(record, Read(address.offset, address.size));
  return ParseValueRecord(address, record).status();
}

bool PrefetchValueExtent(const ValueFiles& files, ValueExtent extent) {
  const auto file = files.find(extent.file);
  return file != files.end() && file->second->Prefetch(extent.offset, extent.size);
}

absl::Status RewriteValueRecord(const ValueFiles& files, ValueExtent address,
                                absl::string_view value) {
  const auto found = files.find(address.file);
  if (found == files.end()) return absl::NotFoundError("engine: the value has been moved");
  return found->second->Rewrite(address, value);
}

absl::StatusOr<std::string> ReadValueExtent(const ValueFiles& files, ValueExtent extent) {
  const auto found = files.find(extent.file);
  if (found == files.end()) return MissingFileError(ValueFileName(extent.file));
  return found->second->Read(extent.offset, extent.size);
}

ValueLog::ValueLog(const Options& options)
    : directory_{options.env, options.dir, static_cast<int64_t>(options.max_open_files)},
      max_buffered_bytes_(options.max_buffered_bytes),
      is_read_only_(options.is_read_only) {}

absl::Status ValueLog::Recover(const Manifest& manifest) {
  auto files = std::make_shared<ValueFiles>();
  std::set<std::string> listed_names;
  for (const ValueExtent& extent : manifest.files) {
    auto file = std::make_shared<ValueFile>(&directory_, extent);
    RETURN_IF_ERROR(CreateIfMissing(*directory_.env, file->path()));
    files->emplace(extent.file, std::move(file));
    listed_names.insert(ValueFileName(extent.file));
  }
  ASSIGN_OR_RETURN(const auto names, directory_.env->List(directory_.path));
  for (const std::string& name : names) {
    if (is_read_only_ || !absl::StartsWith(name, kValueFilePrefix) || listed_names.contains(name))
      continue;
    RETURN_IF_ERROR(directory_.env->Remove(absl::StrCat(directory_.path, "/", name)));
  }
  tail_ = {.file = manifest.last_file + 1};
  absl::MutexLock lock(&mutex_);
  files_ = std::move(files);
  return absl::OkStatus();
}

std::shared_ptr<const ValueFiles> ValueLog::files() const {
  absl::MutexLock lock(&mutex_);
  return files_;
}

void ValueLog::Preload(uint64_t max_bytes, const std::atomic<bool>& cancel) const {
  std::vector<std::weak_ptr<ValueFile>> pending_files;  // Must not delay the removal of files.
  uint64_t total_bytes = 0;
  for (const auto all_files = files(); const auto& [number, file] : *all_files) {
    pending_files.push_back(file);
    total_bytes += file->extent().size;
  }
  if (total_bytes > max_bytes) return;
  for (const std::weak_ptr<ValueFile>& pending : pending_files) {
    const std::shared_ptr<ValueFile> file = pending.lock();
    const uint32_t size = file == nullptr ? 0 : file->extent().size;
    for (uint32_t offset = 0; offset < size && !cancel; offset += ValueFile::kBlockBytes) {
      file->Preload(offset);
    }
  }
}

ValueLog::FileList ValueLog::UnsyncedFiles() const {
  absl::MutexLock lock(&mutex_);
  return unsynced_files_;
}

absl::Status ValueLog::Append(absl::string_view records) {
  if (records.empty()) return absl::OkStatus();
  if (tail_.empty()) {
    absl::MutexLock lock(&mutex_);
    tail_file_ = std::make_shared<ValueFile>(&directory_, tail_);
    unsynced_files_.push_back(tail_file_);
    auto files = std::make_shared<ValueFiles>(*files_);
    files->emplace(tail_.file, tail_file_);
    files_ = std::move(files);
  }
  const FileList files = UnsyncedFiles();
  files.back()->Append(records);
  tail_ = files.back()->extent();
  size_t buffered_bytes = 0;
  for (const auto& file : files) buffered_bytes += file->buffered_bytes();
  return buffered_bytes > max_buffered_bytes_ ? WriteBlocks() : absl::OkStatus();
}

void ValueLog::Seal() {
  if (tail_.empty()) return;
  tail_ = {.file = tail_.file + 1};
  absl::MutexLock lock(&mutex_);
  tail_file_ = nullptr;
}

absl::Status ValueLog::WriteBlocks() {
  const FileList files = UnsyncedFiles();
  for (const auto& file : files) {
    uint32_t end = file->extent().size;
    if (file == files.back()) end -= end % ValueFile::kBlockBytes;
    RETURN_IF_ERROR(file->WriteUpTo(end));
  }
  return absl::OkStatus();
}

absl::Status ValueLog::Sync() {
  absl::MutexLock sync_lock(&sync_mutex_);
  if (!sync_status_.ok()) return sync_status_;
  for (const auto& file : UnsyncedFiles()) {
    bool is_sealed = false;
    {
      absl::MutexLock lock(&mutex_);
      is_sealed = file != tail_file_;
    }
    const ValueExtent extent = file->extent();
    if (!is_sealed && (extent.empty() || extent == last_synced_)) continue;
    RETURN_IF_ERROR(file->WriteUpTo(extent.size));
    absl::Status status = file->Sync(is_sealed);
    if (status.ok() && extent.file != last_synced_.file) {
      status = directory_.env->SyncDir(directory_.path);
      // The directory could not be opened, so no sync has failed.
      if (IoErrorClassOf(status) == IoErrorClass::kResources) return status;
    }
    if (!status.ok()) {
      // The failure is permanent, so it must not look like a shortage, which callers wait out.
      sync_status_ = MakePermanent(status);
      return sync_status_;
    }
    last_synced_ = extent;
    absl::MutexLock lock(&mutex_);
    if (is_sealed) std::erase(unsynced_files_, file);
  }
  return absl::OkStatus();
}

void ValueLog::Retire(uint64_t file) {
  absl::MutexLock lock(&mutex_);
  SYNOD_CHECK(file != tail_.file && files_->contains(file)) << "no sealed value file " << file;
  auto files = std::make_shared<ValueFiles>(*files_);
  retired_files_.push_back(std::move(files->extract(file).mapped()));
  files_ = std::move(files);
}

size_t ValueLog::retired_file_count() const {
  absl::MutexLock lock(&mutex_);
  return retired_files_.size();
}

absl::StatusOr<bool> ValueLog::RemoveRetiredFile(absl::FunctionRef<absl::Status()> flush,
                                                 bool (*shrink)(const std::string& path)) {
  absl::MutexLock removal_lock(&removal_mutex_);
  const auto find_unused = [this](size_t count) -> std::shared_ptr<ValueFile> {
    absl::MutexLock lock(&mutex_);
    for (size_t i = 0; i < count; ++i) {
      if (retired_files_[i].use_count() == 1) return retired_files_[i];
    }
    return nullptr;
  };
  std::shared_ptr<ValueFile> file = find_unused(removable_count_);
  // A flush can take seconds, so it must not delay the files that are already removable.
  if (const size_t count = retired_file_count(); file == nullptr && count > removable_count_) {
    RETURN_IF_ERROR(flush());
    removable_count_ = count;
    file = find_unused(count);
  }
  if (file == nullptr) return false;
  if (shrink != nullptr && shrink(file->path())) return true;
  {
    absl::MutexLock lock(&mutex_);
    std::erase(retired_files_, file);
    --removable_count_;
  }
  // If this fails, the next Recover() removes the file.
  RETURN_IF_ERROR(directory_.env->Remove(file->path()));
  return true;
}

}  // namespace synod::storage
