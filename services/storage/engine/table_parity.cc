#include "services/storage/engine/table_parity.h"

#include <rocksdb/convenience.h>

#include <algorithm>
#include <bit>
#include <filesystem>
#include <new>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "common/base/xxh3.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/storage/media.h"
#include "services/storage/sealed.h"

namespace synod::storage {
namespace {

namespace fs = std::filesystem;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

constexpr absl::string_view kMagic = "SYNDPAR1";
constexpr uint64_t kPagesPerGroup = 64;
constexpr uint64_t kMaxGroups = 64;
constexpr uint64_t kFooterBytes = 53;  // The end of a table, for which RocksDB has no checksum.
constexpr size_t kScanBytes = 256 << 10;

bool IsTable(const std::string& path) {
  return path.ends_with(".sst");
}

std::string ParityPath(const std::string& path) {
  return fs::path(path).replace_extension(".parity");
}

// Page i belongs to group i % GroupCount(), so adjacent damaged pages are in different groups.
// The result divides kMaxGroups, which lets ParityBuilder fold its groups once it knows the size.
uint64_t GroupCount(uint64_t table_bytes) {
  return std::clamp<uint64_t>(std::bit_ceil(PageCount(table_bytes) / kPagesPerGroup), 2,
                              kMaxGroups);
}

uint64_t ParityBytes(uint64_t table_bytes) {
  return std::min(table_bytes, GroupCount(table_bytes) * kPageBytes);
}

uint32_t Checksum(absl::string_view page) {
  return static_cast<uint32_t>(Xxh3(page));
}

void XorPage(const char* __restrict page, char* __restrict sum) {
  for (size_t i = 0; i < kPageBytes; ++i) sum[i] ^= page[i];
}

absl::StatusOr<std::string> ReadRange(Env& env, const std::string& path, uint64_t offset,
                                      size_t size) {
  ASSIGN_OR_RETURN(const auto file, env.OpenForReading(path));
  return file->ReadAt(offset, size);
}

bool PassesRocksdbChecksums(const std::string& path) {
  try {
    return rocksdb::VerifySstFileChecksum(rocksdb::Options(), rocksdb::EnvOptions(), path).ok();
  } catch (const std::bad_alloc&) {  // RocksDB trusts the sizes in the footer.
    return false;
  }
}

// Computes a parity file from a table whose size is not known in advance.
class ParityBuilder {
 public:
  void Append(absl::string_view bytes) {
    while (!bytes.empty()) {
      const absl::string_view part = bytes.substr(0, kPageBytes - page_.size());
      page_.append(part.data(), part.size());
      bytes.remove_prefix(part.size());
      if (page_.size() == kPageBytes) FinishPage();
    }
  }

  std::string Finish() && {
    if (!page_.empty()) FinishPage();
    const uint64_t groups = GroupCount(size_);
    for (uint64_t i = groups; i < kMaxGroups; ++i) XorPage(Group(i), Group(i % groups));
    return parity_.substr(0, ParityBytes(size_)) + Seal(kMagic, checksums_, /*seed=*/size_);
  }

 private:
  char* Group(uint64_t index) { return &parity_[index * kPageBytes]; }

  void FinishPage() {
    char* const group = Group(size_ / kPageBytes % kMaxGroups);
    AppendFixed(checksums_, Checksum(page_));
    size_ += page_.size();
    page_.resize(kPageBytes);
    XorPage(page_.data(), group);
    page_.clear();
  }

  uint64_t size_ = 0;  // Excludes `page_`.
  std::string page_;
  std::string checksums_;
  std::string parity_ = std::string(kMaxGroups * kPageBytes, '\0');
};

class Writer final : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  Writer(std::unique_ptr<FSWritableFile> file, ParityFileSystem* owner, std::string path)
      : FSWritableFileOwnerWrapper(std::move(file)), owner_(*owner), path_(std::move(path)) {}

  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options,
                  IODebugContext* debug) override {
    builder_.Append({data.data(), data.size()});
    return target()->Append(data, options, debug);
  }
  IOStatus Append(const rocksdb::Slice& data, const IOOptions& options,
                  const rocksdb::DataVerificationInfo&, IODebugContext* debug) override {
    return Append(data, options, debug);
  }
  IOStatus Close(const IOOptions& options, IODebugContext* debug) override {
    IOStatus status = target()->Close(options, debug);
    if (status.ok()) owner_.StoreParity(path_, std::move(builder_).Finish());
    return status;
  }

 private:
  ParityFileSystem& owner_;
  const std::string path_;
  ParityBuilder builder_;
};

}  // namespace

// A table and the checksums from its parity file. Holds no descriptors.
class ParityFileSystem::Table {
 public:
  Table(Env* env, std::string path, uint64_t size, absl::string_view checksums)
      : env_(*env), path_(std::move(path)), size_(size), checksums_(PageCount(size)) {
    ByteReader reader(checksums);
    for (uint32_t& checksum : checksums_) checksum = reader.ReadFixed<uint32_t>();
  }

  uint64_t size() const { return size_; }
  absl::Status TakeRewriteFailure() {
    absl::MutexLock lock(&mutex_);
    return std::exchange(rewrite_failure_, absl::OkStatus());
  }

  // Returns whether `bytes` starts with the original contents of `page`.
  bool Matches(uint64_t page, absl::string_view bytes) const {
    return Checksum(bytes.substr(0, SizeOf(page))) == checksums_[page];
  }

  // Returns the original contents of `page`. If it is damaged, rewrites it and increments `count`.
  absl::StatusOr<std::string> Correct(uint64_t page, std::atomic<uint64_t>& count) {
    absl::MutexLock lock(&mutex_);
    // The device and the page cache can be damaged independently, so either may have a good copy.
    const std::string stored = ReadPage(page, /*uncached=*/true);
    const std::string cached = ReadPage(page, /*uncached=*/false);
    if (stored == cached && Matches(page, stored)) return stored;
    std::string original = Matches(page, stored) ? stored : cached;
    if (!Matches(page, original)) {
      original = Reconstruct(page);
      if (!Matches(page, original) || IsStale(page, cached, original))
        return absl::DataLossError("uncorrectable page");
    }
    ++count;
    const absl::Status status = Rewrite(page, original);
    if (IsCorruptOrUnreadable(status)) rewrite_failure_ = status;
    return original;
  }

 private:
  size_t SizeOf(uint64_t page) const { return std::min(kPageBytes, size_ - page * kPageBytes); }

  // Returns an empty string after an error.
  std::string ReadPage(uint64_t page, bool uncached) const {
    const UncachedReads scope(uncached);
    return ReadRange(env_, path_, page * kPageBytes, SizeOf(page)).value_or("");
  }

  // Returns the XOR of the parity and the other pages of the group, or an empty string if one of
  // those pages is damaged too.
  std::string Reconstruct(uint64_t page) const {
    const uint64_t groups = GroupCount(size_);
    std::string sum =
        ReadRange(env_, ParityPath(path_), page % groups * kPageBytes, kPageBytes).value_or("");
    sum.resize(kPageBytes);
    for (uint64_t other = page % groups; other < checksums_.size(); other += groups) {
      if (other == page) continue;
      std::string bytes = ReadPage(other, /*uncached=*/false);
      if (!Matches(other, bytes)) bytes = ReadPage(other, /*uncached=*/true);
      if (!Matches(other, bytes)) return "";
      bytes.resize(kPageBytes);
      XorPage(bytes.data(), sum.data());
    }
    return sum.substr(0, SizeOf(page));
  }

  // The parity of an earlier table with the same name and size must not overwrite an intact table.
  bool IsStale(uint64_t page, absl::string_view found, absl::string_view expected) const {
    const uint64_t covered = size_ - std::min(size_, page * kPageBytes + kFooterBytes);
    return !found.empty() && found.substr(0, covered) != expected.substr(0, covered) &&
           PassesRocksdbChecksums(path_);
  }

  absl::Status Rewrite(uint64_t page, const std::string& original) {
    std::error_code error;
    if (fs::is_symlink(path_, error)) return absl::OkStatus();
    ASSIGN_OR_RETURN(const auto file, env_.Open(path_));
    RETURN_IF_ERROR(OverwriteDamage(*file, page * kPageBytes, original));
    if (file->Size().value_or(0) > size_) fs::resize_file(path_, size_, error);
    RETURN_IF_ERROR(file->Sync());
    const UncachedReads uncached;
    ASSIGN_OR_RETURN(const std::string stored,
                     ReadRange(env_, path_, page * kPageBytes, SizeOf(page)));
    if (!error && stored == original) return absl::OkStatus();
    return absl::DataLossError("the page is still damaged");
  }

  Env& env_;
  const std::string path_;
  const uint64_t size_;
  std::vector<uint32_t> checksums_;
  absl::Mutex mutex_;  // Serializes corrections.
  absl::Status rewrite_failure_ ABSL_GUARDED_BY(mutex_);
};

// MultiRead() and ReadAsync() are not corrected. The engine uses neither MultiGet() nor async_io.
class ParityFileSystem::Reader final : public rocksdb::FSRandomAccessFileOwnerWrapper {
 public:
  Reader(std::unique_ptr<FSRandomAccessFile> file, ParityFileSystem* owner, std::string path,
         uint64_t file_size)
      : FSRandomAccessFileOwnerWrapper(std::move(file)),
        owner_(*owner),
        path_(std::move(path)),
        file_size_(file_size) {}

  IOStatus Read(uint64_t offset, size_t size, const IOOptions& options, rocksdb::Slice* result,
                char* scratch, IODebugContext*) const override {
    const std::shared_ptr<Table> table = owner_.Find(path_);
    if (table == nullptr || offset >= table->size())
      return ReadUnchanged(offset, size, options, result, scratch);
    const uint64_t end = std::min(offset + size, table->size());
    const uint64_t start = offset - offset % kPageBytes;
    std::string pages(std::min(PageCount(end) * kPageBytes, table->size()) - start, '\0');
    IOStatus status = ReadUnchanged(start, pages.size(), options, result, pages.data());
    if (status.IsIOError() && !status.GetDataLoss())
      return status;  // Says nothing about the pages.
    const bool is_readable = status.ok();
    // A correction hides the error from RocksDB, so nothing else would name it.
    if (status.IsIOError() && owner_.logger_ != nullptr)
      owner_.logger_->Warn("cannot read a database file").With("error", status.ToString());
    for (size_t i = 0; i < pages.size(); i += kPageBytes) {
      const uint64_t page = (start + i) / kPageBytes;
      if (is_readable && table->Matches(page, absl::string_view(pages).substr(i))) continue;
      const absl::StatusOr<std::string> original = table->Correct(page, owner_.corrected_pages_);
      if (!original.ok()) return ReadUnchanged(offset, size, options, result, scratch);
      original->copy(&pages[i], kPageBytes);
    }
    *result = {scratch, pages.copy(scratch, end - offset, offset - start)};
    return IOStatus::OK();
  }

  IOStatus Prefetch(uint64_t offset, size_t size, const IOOptions& options,
                    IODebugContext* debug) override {
    if (UncachedReads::is_enabled()) return IOStatus::NotSupported();
    return target()->Prefetch(offset, size, options, debug);
  }

 private:
  // RocksDB's readahead fails an assertion if a table ends early. Apart from damage, this happens
  // when an obsolete table is deleted in steps while it is being verified.
  IOStatus ReadUnchanged(uint64_t offset, size_t size, const IOOptions& options,
                         rocksdb::Slice* result, char* scratch) const {
    IOStatus status = ReadAvailable(offset, size, options, result, scratch);
    if (status.ok() && result->size() < size && offset + result->size() < file_size_)
      return IOStatus::Corruption("truncated table", path_);
    return status;
  }

  IOStatus ReadAvailable(uint64_t offset, size_t size, const IOOptions& options,
                         rocksdb::Slice* result, char* scratch) const {
    std::unique_ptr<File> file;
    if (UncachedReads::is_enabled()) file = owner_.env_.OpenForReading(path_).value_or(nullptr);
    if (file == nullptr) return target()->Read(offset, size, options, result, scratch, nullptr);
    const absl::StatusOr<std::string> bytes = file->ReadAt(offset, size);
    *result = {scratch, bytes.ok() ? bytes->copy(scratch, size) : 0};
    return ToRocksdb(AsDamage(bytes.status()));
  }

  ParityFileSystem& owner_;
  const std::string path_;
  const uint64_t file_size_;  // When the table was opened.
};

absl::StatusOr<std::string> ParityFileSystem::Scan(const std::string& path) {
  std::unique_ptr<rocksdb::FSRandomAccessFile> file;
  RETURN_IF_ERROR(
      FromRocksdbRead(NewRandomAccessFile(path, rocksdb::FileOptions(), &file, nullptr), "verify"));
  const std::shared_ptr<Table> table = Find(path);
  if (table != nullptr) table->TakeRewriteFailure().IgnoreError();  // The scan tries again.
  ParityBuilder builder;
  std::string buffer(kScanBytes, '\0');
  rocksdb::Slice bytes(buffer);
  for (uint64_t offset = 0; bytes.size() == kScanBytes; offset += kScanBytes) {
    RETURN_IF_ERROR(FromRocksdbRead(
        file->Read(offset, kScanBytes, IOOptions(), &bytes, buffer.data(), nullptr), "verify"));
    builder.Append({bytes.data(), bytes.size()});
  }
  const absl::Status failure = table != nullptr ? table->TakeRewriteFailure() : absl::OkStatus();
  if (!failure.ok()) {
    return absl::DataLossError(
        absl::StrCat("engine: cannot rewrite a page of ", path, ": ", failure.message()));
  }
  return std::move(builder).Finish();
}

void ParityFileSystem::StoreParity(const std::string& path, const std::string& contents) {
  if (ReadRange(env_, ParityPath(path), 0, contents.size()).value_or("") == contents) return;
  RemoveParity(path);
  const auto file = env_.Allocate(ParityPath(path), 0);
  if (file.ok() && (*file)->WriteAt(0, contents).ok()) LoadParity(path);
  if (std::error_code error; !fs::exists(path, error) && !error)
    RemoveParity(path);  // Deleted meanwhile.
}

void ParityFileSystem::LoadParity(const std::string& path) {
  std::error_code error;
  const uint64_t size = fs::file_size(path, error);
  if (error) return;
  const size_t max_frame_bytes = PageCount(size) * sizeof(uint32_t) + kPageBytes;
  const std::string frame =
      ReadRange(env_, ParityPath(path), ParityBytes(size), max_frame_bytes).value_or("");
  const absl::StatusOr<absl::string_view> checksums = Unseal(path, kMagic, frame, /*seed=*/size);
  if (!checksums.ok()) return;
  auto table = std::make_shared<Table>(&env_, path, size, *checksums);
  absl::MutexLock lock(&mutex_);
  tables_[path] = std::move(table);
}

void ParityFileSystem::RemoveParity(const std::string& path) {
  env_.Remove(ParityPath(path)).IgnoreError();
  absl::MutexLock lock(&mutex_);
  tables_.erase(path);
}

void ParityFileSystem::RemoveOrphans(const std::string& dir) {
  for (const std::string& name : env_.List(dir).value_or(std::vector<std::string>())) {
    const fs::path table = (fs::path(dir) / name).replace_extension(".sst");
    if (std::error_code error; name == ParityPath(name) && !fs::exists(table, error) && !error)
      RemoveParity(table);
  }
}

std::shared_ptr<ParityFileSystem::Table> ParityFileSystem::Find(const std::string& path) {
  absl::ReaderMutexLock lock(&mutex_);
  const auto found = tables_.find(path);
  return found == tables_.end() ? nullptr : found->second;
}

IOStatus ParityFileSystem::NewWritableFile(const std::string& path,
                                           const rocksdb::FileOptions& options,
                                           std::unique_ptr<rocksdb::FSWritableFile>* file,
                                           IODebugContext* debug) {
  IOStatus status = target()->NewWritableFile(path, options, file, debug);
  if (status.ok() && IsTable(path)) *file = std::make_unique<Writer>(std::move(*file), this, path);
  return status;
}

IOStatus ParityFileSystem::NewRandomAccessFile(const std::string& path,
                                               const rocksdb::FileOptions& options,
                                               std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                               IODebugContext* debug) {
  IOStatus status = target()->NewRandomAccessFile(path, options, file, debug);
  if (!status.ok() || !IsTable(path)) return status;
  if (Find(path) == nullptr) LoadParity(path);
  uint64_t size = 0;
  status = target()->GetFileSize(path, options.io_options, &size, debug);
  if (status.ok()) *file = std::make_unique<Reader>(std::move(*file), this, path, size);
  return status;
}

IOStatus ParityFileSystem::DeleteFile(const std::string& path, const IOOptions& options,
                                      IODebugContext* debug) {
  IOStatus status = target()->DeleteFile(path, options, debug);
  if (IsTable(path)) RemoveParity(path);
  return status;
}

// RocksDB renames a table only to mark it as trash.
IOStatus ParityFileSystem::RenameFile(const std::string& path, const std::string& new_path,
                                      const IOOptions& options, IODebugContext* debug) {
  IOStatus status = target()->RenameFile(path, new_path, options, debug);
  if (IsTable(path)) RemoveParity(path);
  return status;
}

}  // namespace synod::storage
