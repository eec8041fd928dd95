// The POSIX implementation of Env. Every error includes the operation, the path and errno.
#include <dirent.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"
#include "services/storage/media.h"
#include "services/storage/pacer.h"
#include "services/storage/read_watch.h"

namespace synod::storage {
namespace {

bool IsSameFile(int first_fd, int second_fd) {
  struct stat first;
  struct stat second;
  return ::fstat(first_fd, &first) == 0 && ::fstat(second_fd, &second) == 0 &&
         first.st_dev == second.st_dev && first.st_ino == second.st_ino;
}

// An aligned buffer that starts small, so that an idle member uses little memory, and then occupies
// one transparent huge page if the kernel provides one. The device then receives a write as one
// contiguous range instead of one range per 4 KiB page. On a virtio disk, this makes a synced write
// of 256 KiB a third shorter.
class DirectBuffer {
 public:
  DirectBuffer()
      : mapping_(::mmap(nullptr, kMappedBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS,
                        -1, 0)) {
    if (mapping_ == MAP_FAILED) return;
    data_ = static_cast<char*>(mapping_);
    ::madvise(data_, kInitialBytes, MADV_NOHUGEPAGE);
  }
  ~DirectBuffer() {
    if (mapping_ != MAP_FAILED) ::munmap(mapping_, kMappedBytes);
  }
  DirectBuffer(const DirectBuffer&) = delete;
  DirectBuffer& operator=(const DirectBuffer&) = delete;

  char* data() { return data_; }  // Null if the allocation failed.
  size_t size() const { return size_; }

  // Moves the contents to the huge page. Returns false if they are already there.
  bool Grow() {
    if (size_ == kHugePageBytes) return false;
    void* page = data_ + kInitialBytes;
    size_t space = kMappedBytes - kInitialBytes;
    std::align(kHugePageBytes, kHugePageBytes, page, space);
    ::madvise(page, kHugePageBytes, MADV_HUGEPAGE);  // Regular pages work too.
    data_ = static_cast<char*>(std::memcpy(page, data_, kInitialBytes));
    size_ = kHugePageBytes;
    return true;
  }

 private:
  static constexpr size_t kInitialBytes = 32 << 10;
  static constexpr size_t kHugePageBytes = 2 << 20;
  static constexpr size_t kMappedBytes = kInitialBytes + 2 * kHugePageBytes;  // Allows alignment.

  void* const mapping_;
  char* data_ = nullptr;
  size_t size_ = kInitialBytes;
};

// The O_DIRECT implementation of DirectWriter (env.h).
//
// Like the page cache, it writes whole blocks of 4 KiB, and writes a partially filled block again
// with the same leading bytes. Smaller writes would fail on a device with 4 KiB sectors, and would
// cost a read-modify-write cycle on a device that emulates 512-byte sectors.
//
// Reads still use the page cache and its readahead. Linux invalidates the cached pages that a
// direct write covers before the write returns.
class PosixDirectWriter final : public DirectWriter {
 public:
  PosixDirectWriter(std::string path, int fd) : path_(std::move(path)), fd_(fd) {}
  ~PosixDirectWriter() override { ::close(fd_); }
  PosixDirectWriter(const PosixDirectWriter&) = delete;
  PosixDirectWriter& operator=(const PosixDirectWriter&) = delete;

  // Loads the bytes that precede `offset` in its block. Returns false on failure.
  bool Seek(int buffered_fd, uint64_t offset) {
    if (buffer_.data() == nullptr) return false;
    size_ = offset % kBlockBytes;
    offset_ = offset - size_;
    return ::pread(buffered_fd, buffer_.data(), size_, static_cast<off_t>(offset_)) ==
           static_cast<ssize_t>(size_);
  }

  absl::Status Append(absl::Span<const absl::string_view> pieces) override {
    for (absl::string_view piece : pieces) {
      while (!piece.empty()) {
        if (size_ == buffer_.size() && !buffer_.Grow()) RETURN_IF_ERROR(WriteBuffer());
        const size_t copied = piece.copy(buffer_.data() + size_, buffer_.size() - size_);
        piece.remove_prefix(copied);
        size_ += copied;
      }
    }
    return WriteBuffer();
  }

  // Precondition: only zeros have been appended, in whole blocks. The buffer then needs no copying.
  absl::Status AppendZeros(size_t size) {
    buffer_.Grow();
    SYNOD_CHECK(size_ == 0 && size % kBlockBytes == 0 && size <= buffer_.size());
    size_ = size;
    return WriteBuffer();
  }

 private:
  // Writes the buffered blocks. Keeps the last block in the buffer if it is partially filled.
  absl::Status WriteBuffer() {
    char* const data = buffer_.data();
    const size_t padded_size = (size_ + kBlockBytes - 1) / kBlockBytes * kBlockBytes;
    std::memset(data + size_, 0, padded_size - size_);
    for (size_t done = 0; done < padded_size;) {
      const ssize_t written =
          ::pwrite(fd_, data + done, padded_size - done, static_cast<off_t>(offset_ + done));
      if (written >= 0) {
        done += static_cast<size_t>(written);
      } else if (const int error = errno;
                 error != EINTR && !(error == EINVAL && DisableDirectIo())) {
        return IoError(error, absl::StrCat("write ", path_));
      }
    }
    const size_t full_block_bytes = size_ / kBlockBytes * kBlockBytes;
    offset_ += full_block_bytes;
    size_ -= full_block_bytes;
    std::memmove(data, data + full_block_bytes, size_);
    return absl::OkStatus();
  }

  // A filesystem may accept O_DIRECT in open() and still reject the writes, for example because it
  // needs a larger alignment. Returns whether this call switched the descriptor to buffered I/O.
  bool DisableDirectIo() {
    const int flags = ::fcntl(fd_, F_GETFL);
    return flags >= 0 && (flags & O_DIRECT) != 0 && ::fcntl(fd_, F_SETFL, flags & ~O_DIRECT) == 0;
  }

  const std::string path_;
  const int fd_;
  DirectBuffer buffer_;
  uint64_t offset_ = 0;  // File offset of the buffer. A multiple of kBlockBytes.
  size_t size_ = 0;      // Number of bytes in the buffer.
};

// Implements File::NewDirectWriter() for the file that is open as `fd`. The writer opens its own
// descriptor. Returns null if that fails, or if `path` no longer names the same file.
std::unique_ptr<PosixDirectWriter> NewPosixDirectWriter(const std::string& path, int fd,
                                                        uint64_t offset) {
  // Use the same access mode, so that a file that was opened for reading stays read-only.
  const int access_mode = ::fcntl(fd, F_GETFL) & O_ACCMODE;
  const int direct_fd = ::open(path.c_str(), access_mode | O_DIRECT | O_CLOEXEC);
  if (direct_fd < 0) return nullptr;
  auto writer = std::make_unique<PosixDirectWriter>(path, direct_fd);
  if (!IsSameFile(fd, direct_fd) || !writer->Seek(fd, offset)) return nullptr;
  return writer;
}

constexpr size_t kZeroFillBlockBytes = 256 << 10;
// Files of at least this size are zero-filled with direct I/O, because allocating their pages in
// the page cache takes more CPU time than writing them. Smaller files stay cached for partial
// writes.
constexpr uint64_t kMinDirectFillBytes = 16 << 20;
constexpr uint64_t kReadAheadBytes = 256 << 10;

absl::Status ErrnoError(absl::string_view operation, absl::string_view path, int error) {
  return IoError(error, absl::StrCat(operation, " ", path));
}

class PosixFile final : public File {
 public:
  PosixFile(std::string path, int fd) : path_(std::move(path)), fd_(fd) {}
  ~PosixFile() override { ::close(fd_); }
  PosixFile(const PosixFile&) = delete;
  PosixFile& operator=(const PosixFile&) = delete;

  absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
    ReadAhead(offset, offset + data.size());
    return Write(offset, data);
  }

  // Writes zeros one block at a time and waits for each block to reach the disk. Otherwise the
  // final sync would submit all blocks at once and delay concurrent syncs of the acceptor log.
  absl::Status InitializeBlocks(Pacer* pacer) override {
    ASSIGN_OR_RETURN(const uint64_t size, Size());
    const std::string zeros(static_cast<size_t>(std::min<uint64_t>(size, kZeroFillBlockBytes)),
                            '\0');
    const bool is_direct = size >= kMinDirectFillBytes && size % DirectWriter::kBlockBytes == 0;
    const auto writer = is_direct ? NewPosixDirectWriter(path_, fd_, 0) : nullptr;
    for (uint64_t offset = 0; offset < size; offset += zeros.size()) {
      const absl::string_view block = absl::string_view(zeros).substr(0, size - offset);
      if (pacer != nullptr) pacer->Throttle(block.size());
      RETURN_IF_ERROR(writer ? writer->AppendZeros(block.size()) : Write(offset, block));
      constexpr unsigned kWriteAndWait = SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
      // A device error must be returned now, because fdatasync will not report it again. If
      // sync_file_range is unsupported, the final Sync() does all the writeback.
      if (::sync_file_range(fd_, static_cast<off_t>(offset), static_cast<off_t>(block.size()),
                            kWriteAndWait) != 0 &&
          errno != ENOSYS && errno != EPERM && errno != EINVAL && errno != EOPNOTSUPP) {
        return ErrnoError("write", path_, errno);
      }
    }
    return absl::OkStatus();
  }

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    const WatchedRead watched;
    if (UncachedReads::is_enabled()) {
      auto bytes = ReadDirect(offset, size);
      if (bytes) return *std::move(bytes);
    }
    std::string data;  // Clearing it first would take nearly as long as reading it.
    data.resize_and_overwrite(size, [size](char*, size_t) { return size; });
    size_t total_read = 0;
    while (total_read < size) {
      const ssize_t bytes_read = ::pread(fd_, data.data() + total_read, size - total_read,
                                         static_cast<off_t>(offset + total_read));
      if (bytes_read < 0) {
        if (errno == EINTR) continue;
        return ErrnoError("read", path_, errno);
      }
      if (bytes_read == 0) break;
      total_read += static_cast<size_t>(bytes_read);
    }
    data.resize(total_read);
    return data;
  }

  bool Prefetch(uint64_t offset, size_t size) const override {
    const WatchedRead watched;
    char byte;
    const iovec probe{&byte, 1};
    const auto start = static_cast<off_t>(offset);
    if (::preadv2(fd_, &probe, 1, start, RWF_NOWAIT) >= 0 || errno != EAGAIN) return false;
    return ::posix_fadvise(fd_, start, static_cast<off_t>(size), POSIX_FADV_WILLNEED) == 0;
  }

  // This call does not wait, so it leaves any device error for the next Sync() to report.
  void StartWriteback(uint64_t offset, size_t size) override {
    ::sync_file_range(fd_, static_cast<off_t>(offset), static_cast<off_t>(size),
                      SYNC_FILE_RANGE_WRITE);
  }

  // Never retries, even on EINTR. After a failed sync, the kernel may have dropped the dirty pages,
  // and a retry would report success for lost data.
  absl::Status Sync() override {
    if (::fdatasync(fd_) != 0) return ErrnoError("sync", path_, errno);
    return absl::OkStatus();
  }

  absl::StatusOr<uint64_t> Size() const override {
    struct stat info;
    if (::fstat(fd_, &info) != 0) return ErrnoError("stat", path_, errno);
    return static_cast<uint64_t>(info.st_size);
  }

  std::unique_ptr<DirectWriter> NewDirectWriter(uint64_t offset) override {
    return NewPosixDirectWriter(path_, fd_, offset);
  }

 private:
  // Returns nothing if direct I/O is unavailable. The kernel first writes back any dirty pages.
  std::optional<absl::StatusOr<std::string>> ReadDirect(uint64_t offset, size_t size) const {
    const int fd = ::open(path_.c_str(), O_RDONLY | O_DIRECT | O_CLOEXEC);
    if (fd < 0) return std::nullopt;
    const absl::Cleanup close_file = [fd] { ::close(fd); };
    if (!IsSameFile(fd, fd_)) return std::nullopt;
    const size_t skipped = offset % kPageBytes;
    const size_t length = PageCount(skipped + size) * kPageBytes;
    std::string buffer(length + kPageBytes, '\0');
    const size_t padding = -reinterpret_cast<uintptr_t>(buffer.data()) % kPageBytes;
    const ssize_t count = TEMP_FAILURE_RETRY(
        ::pread(fd, &buffer[padding], length, static_cast<off_t>(offset - skipped)));
    if (count < 0 && ClassifyErrno(errno) == IoErrorClass::kDevice)
      return ErrnoError("read", path_, errno);
    if (count < 0) return std::nullopt;
    buffer.resize(padding + std::min(static_cast<size_t>(count), skipped + size));
    buffer.erase(0, padding + skipped);
    if (buffer.size() < size && offset + buffer.size() < Size().value_or(0)) return std::nullopt;
    return buffer;
  }

  // Prefetches the pages ahead of the write position. A partial write to an uncached page stalls
  // while the kernel reads that page, and a log segment that was created long ago may not be cached
  // at all.
  void ReadAhead(uint64_t begin, uint64_t end) {
    if (begin / kReadAheadBytes == end / kReadAheadBytes) return;
    ::posix_fadvise(fd_, static_cast<off_t>(end), 2 * kReadAheadBytes, POSIX_FADV_WILLNEED);
  }

  absl::Status Write(uint64_t offset, absl::string_view data) {
    while (!data.empty()) {
      const ssize_t written = ::pwrite(fd_, data.data(), data.size(), static_cast<off_t>(offset));
      if (written < 0) {
        if (errno == EINTR) continue;
        return ErrnoError("write", path_, errno);
      }
      offset += static_cast<uint64_t>(written);
      data.remove_prefix(static_cast<size_t>(written));
    }
    return absl::OkStatus();
  }

  const std::string path_;
  const int fd_;
};

class PosixEnv final : public Env {
 public:
  absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path) override {
    const int fd = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
    if (fd < 0) return ErrnoError("open", path, errno);
    return std::make_unique<PosixFile>(path, fd);
  }

  absl::StatusOr<std::unique_ptr<File>> OpenForReading(const std::string& path) override {
    const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0) return ErrnoError("open", path, errno);
    // Reading a growing file would keep updating its inode. Only the owner may set this flag.
    ::fcntl(fd, F_SETFL, O_NOATIME);
    return std::make_unique<PosixFile>(path, fd);
  }

  absl::StatusOr<std::unique_ptr<File>> CreateZeroed(const std::string& path,
                                                     uint64_t size) override {
    ASSIGN_OR_RETURN(auto file, Allocate(path, size));
    if (absl::Status status = file->InitializeBlocks(/*pacer=*/nullptr); !status.ok()) {
      ::unlink(path.c_str());  // Release the space in case the disk is full.
      return status;
    }
    return file;
  }

  absl::StatusOr<std::unique_ptr<File>> Allocate(const std::string& path, uint64_t size) override {
    const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) return ErrnoError("create", path, errno);
    auto file = std::make_unique<PosixFile>(path, fd);
    // Allocate all space up front. If the disk has too little space, this fails immediately,
    // whereas plain writes would fill the disk first. The C library writes zeros if the filesystem
    // cannot allocate.
    int error = size > 0 ? EINTR : 0;
    while (error == EINTR) error = ::posix_fallocate(fd, 0, static_cast<off_t>(size));
    if (error != 0) {
      ::unlink(path.c_str());
      return ErrnoError("allocate", path, error);
    }
    return file;
  }

  absl::Status Rename(const std::string& from, const std::string& to) override {
    if (::rename(from.c_str(), to.c_str()) != 0) {
      return ErrnoError("rename", absl::StrCat(from, " to ", to), errno);
    }
    return absl::OkStatus();
  }

  absl::Status Remove(const std::string& path) override {
    if (::remove(path.c_str()) != 0) return ErrnoError("remove", path, errno);
    return absl::OkStatus();
  }

  absl::Status SyncDir(const std::string& dir) override {
    const int fd = ::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return ErrnoError("open directory", dir, errno);
    const int error = ::fsync(fd) == 0 ? 0 : errno;
    ::close(fd);
    return error == 0 ? absl::OkStatus() : ErrnoError("sync directory", dir, error);
  }

  // Syncs the parent of each new directory so that a crash cannot lose the whole tree.
  absl::Status CreateDirs(const std::string& dir) override {
    const std::filesystem::path path = std::filesystem::absolute(dir);
    std::filesystem::path prefix;
    for (const auto& part : path) {
      const std::filesystem::path parent = prefix;
      prefix /= part;
      if (part.empty() || ::mkdir(prefix.c_str(), 0700) == 0) {
        if (part.empty()) continue;
        RETURN_IF_ERROR(SyncDir(parent.string()));
        continue;
      }
      struct stat info;
      if (errno != EEXIST || ::stat(prefix.c_str(), &info) != 0)
        return ErrnoError("create directory", prefix.native(), errno);
      if (!S_ISDIR(info.st_mode)) return ErrnoError("create directory", prefix.native(), ENOTDIR);
    }
    return absl::OkStatus();
  }

  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    DIR* const handle = ::opendir(dir.c_str());
    if (handle == nullptr) return ErrnoError("list", dir, errno);
    std::vector<std::string> names;
    errno = 0;
    while (const dirent* entry = ::readdir(handle)) {
      const std::string name = entry->d_name;
      if (name != "." && name != "..") names.push_back(name);
      errno = 0;
    }
    const int error = errno;
    ::closedir(handle);
    if (error != 0) return ErrnoError("list", dir, error);
    std::sort(names.begin(), names.end());
    return names;
  }
};

}  // namespace

Env* Env::Posix() {
  static PosixEnv* const env = new PosixEnv;
  return env;
}

}  // namespace synod::storage
