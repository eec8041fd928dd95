#include "services/store/etcd_snapshot/sorted_records.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "common/base/xxh3.h"

namespace synod::etcd_snapshot {
namespace {

// Size of the record header, which holds the key length, the value length and a checksum as u32.
constexpr size_t kRecordHeaderBytes = 12;

constexpr size_t kMinChunkBytes = 4 << 10;
constexpr size_t kMaxChunkBytes = 256 << 10;

uint32_t RecordChecksum(absl::string_view key, absl::string_view value) {
  return static_cast<uint32_t>(Xxh3(key) * 31 + Xxh3(value));
}

absl::Status DamagedTempFileError() {
  return absl::DataLossError("a temporary file differs from what was written; check the disk");
}

absl::Status TempFileError(absl::string_view what, absl::string_view dir) {
  return IoError(errno, absl::StrCat(what, " a temporary file in ", dir));
}

// Creates an unlinked temporary file and returns its file descriptor.
absl::StatusOr<int> CreateTempFile(const std::string& dir) {
  std::string path = dir + "/backup-XXXXXX";
  const int file = mkostemp(path.data(), O_CLOEXEC);
  if (file < 0) return TempFileError("cannot create", dir);
  unlink(path.c_str());
  return file;
}

}  // namespace

SortedRecords::~SortedRecords() {
  if (fd_ >= 0) close(fd_);
}

absl::Status SortedRecords::Add(absl::string_view key, absl::string_view value) {
  const size_t offset = buffer_.size();
  AppendFixed(buffer_, static_cast<uint32_t>(key.size()));
  AppendFixed(buffer_, static_cast<uint32_t>(value.size()));
  AppendFixed(buffer_, RecordChecksum(key, value));
  buffer_.append(key.data(), key.size());
  buffer_.append(value.data(), value.size());
  buffered_records_.push_back({offset, buffer_.size() - offset, key.size()});
  const size_t buffered_bytes = buffer_.size() + buffered_records_.size() * sizeof(BufferedRecord);
  return buffered_bytes < options_.memory_bytes ? absl::OkStatus() : SpillRun();
}

absl::Status SortedRecords::SpillRun() {
  const auto key = [this](const BufferedRecord& record) {
    return absl::string_view(buffer_).substr(record.offset + kRecordHeaderBytes, record.key_bytes);
  };
  std::sort(buffered_records_.begin(), buffered_records_.end(),
            [&](const BufferedRecord& a, const BufferedRecord& b) { return key(a) < key(b); });
  if (fd_ < 0) {
    ASSIGN_OR_RETURN(fd_, CreateTempFile(options_.dir));
  }
  struct statvfs disk;
  if (fstatvfs(fd_, &disk) != 0) return TempFileError("cannot query free space for", options_.dir);
  if (disk.f_bavail * disk.f_frsize < options_.reserve_bytes + buffer_.size()) {
    return absl::ResourceExhaustedError(
        absl::StrCat("not enough disk space in ", options_.dir,
                     " for a temporary copy of the data; free up space"));
  }
  const uint64_t begin = bytes_written_;
  std::string out;
  for (const BufferedRecord& record : buffered_records_) {
    out.append(buffer_, record.offset, record.bytes);
    if (out.size() < kMaxChunkBytes) continue;
    RETURN_IF_ERROR(Write(out));
    out.clear();
  }
  RETURN_IF_ERROR(Write(out));
  runs_.push_back({begin, bytes_written_});
  buffer_.clear();
  buffered_records_.clear();
  return absl::OkStatus();
}

absl::Status SortedRecords::FinishAdding() {
  if (!buffer_.empty()) RETURN_IF_ERROR(SpillRun());
  std::string().swap(buffer_);
  std::vector<BufferedRecord>().swap(buffered_records_);
  return absl::OkStatus();
}

absl::Status SortedRecords::Write(absl::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t n = pwrite(fd_, bytes.data(), bytes.size(), static_cast<off_t>(bytes_written_));
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return TempFileError("cannot write", options_.dir);
    bytes_written_ += static_cast<uint64_t>(n);
    bytes.remove_prefix(static_cast<size_t>(n));
  }
  return absl::OkStatus();
}

// Reads one run (a sorted batch in the temporary file), record by record.
class SortedRecords::Reader::RunReader {
 public:
  RunReader(int file, Range range, size_t read_chunk_bytes)
      : fd_(file),
        file_offset_(range.begin),
        end_offset_(range.end),
        read_chunk_bytes_(read_chunk_bytes) {}

  // Reads the next key. The value is read separately, so that only one run holds a large value.
  // Precondition: ReadValue() has been called for the current record, if there is one.
  absl::StatusOr<bool> Next() {
    record_offset_ += record_bytes();
    if (record_bytes() > read_chunk_bytes_) {
      buffer_.erase(0, std::exchange(record_offset_, 0));
      buffer_.shrink_to_fit();
    }
    key_bytes_ = value_bytes_ = 0;
    if (record_offset_ == buffer_.size() && file_offset_ == end_offset_) return false;
    RETURN_IF_ERROR(FillBuffer(kRecordHeaderBytes));
    ByteReader lengths(absl::string_view(buffer_).substr(record_offset_, kRecordHeaderBytes));
    key_bytes_ = lengths.ReadFixed<uint32_t>();
    value_bytes_ = lengths.ReadFixed<uint32_t>();
    checksum_ = lengths.ReadFixed<uint32_t>();
    RETURN_IF_ERROR(FillBuffer(kRecordHeaderBytes + key_bytes_));
    return true;
  }
  absl::Status ReadValue() {
    RETURN_IF_ERROR(FillBuffer(record_bytes()));
    return checksum_ == RecordChecksum(key(), value()) ? absl::OkStatus() : DamagedTempFileError();
  }

  absl::string_view key() const {
    return absl::string_view(buffer_).substr(record_offset_ + kRecordHeaderBytes, key_bytes_);
  }
  absl::string_view value() const {
    return absl::string_view(buffer_).substr(record_offset_ + kRecordHeaderBytes + key_bytes_,
                                             value_bytes_);
  }

 private:
  // Returns the size of the current record, or 0 before the first record.
  size_t record_bytes() const {
    return started_ ? kRecordHeaderBytes + key_bytes_ + value_bytes_ : 0;
  }

  // Ensures that the buffer holds at least `bytes` bytes, counted from the start of the current
  // record.
  absl::Status FillBuffer(size_t bytes) {
    started_ = true;
    if (buffer_.size() - record_offset_ >= bytes) return absl::OkStatus();
    buffer_.erase(0, std::exchange(record_offset_, 0));
    size_t size = buffer_.size();
    if (bytes - size > end_offset_ - file_offset_) return DamagedTempFileError();
    buffer_.resize(size + std::min<uint64_t>(std::max(bytes - size, read_chunk_bytes_),
                                             end_offset_ - file_offset_));
    while (size < buffer_.size()) {
      const ssize_t n = pread(fd_, buffer_.data() + size, buffer_.size() - size,
                              static_cast<off_t>(file_offset_));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return IoError(errno, "cannot read back a temporary file");
      if (n == 0) return DamagedTempFileError();
      size += static_cast<size_t>(n);
      file_offset_ += static_cast<uint64_t>(n);
    }
    return absl::OkStatus();
  }

  const int fd_;
  uint64_t file_offset_;  // File offset of the first byte not yet buffered.
  const uint64_t end_offset_;
  const size_t read_chunk_bytes_;
  std::string buffer_;
  size_t record_offset_ = 0;  // Offset of the current record in buffer_.
  bool started_ = false;
  size_t key_bytes_ = 0;
  size_t value_bytes_ = 0;
  uint32_t checksum_ = 0;
};

SortedRecords::Reader::Reader(const SortedRecords& records) {
  const size_t bytes_per_run =
      records.options_.memory_bytes / std::max<size_t>(1, records.runs_.size());
  const size_t read_chunk_bytes = std::clamp(bytes_per_run, kMinChunkBytes, kMaxChunkBytes);
  for (const Range& range : records.runs_) {
    runs_to_advance_.push_back(std::make_unique<RunReader>(records.fd_, range, read_chunk_bytes));
  }
}

SortedRecords::Reader::~Reader() = default;

absl::StatusOr<bool> SortedRecords::Reader::Next() {
  const auto has_greater_key = [](const auto& a, const auto& b) { return a->key() > b->key(); };
  if (!merge_heap_.empty()) {
    std::pop_heap(merge_heap_.begin(), merge_heap_.end(), has_greater_key);
    runs_to_advance_.push_back(std::move(merge_heap_.back()));
    merge_heap_.pop_back();
  }
  for (; !runs_to_advance_.empty(); runs_to_advance_.pop_back()) {
    ASSIGN_OR_RETURN(const bool has_record, runs_to_advance_.back()->Next());
    if (!has_record) continue;
    merge_heap_.push_back(std::move(runs_to_advance_.back()));
    std::push_heap(merge_heap_.begin(), merge_heap_.end(), has_greater_key);
  }
  if (merge_heap_.empty()) return false;
  RETURN_IF_ERROR(merge_heap_.front()->ReadValue());
  return true;
}

absl::string_view SortedRecords::Reader::key() const {
  return merge_heap_.front()->key();
}

absl::string_view SortedRecords::Reader::value() const {
  return merge_heap_.front()->value();
}

}  // namespace synod::etcd_snapshot
