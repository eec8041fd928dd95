#include "services/storage/engine/value_file.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"

namespace synod::storage {
namespace {

// A lack of descriptors or memory does not mean that the file is damaged.
absl::Status ToReadError(const absl::Status& status) {
  if (absl::IsResourceExhausted(status)) return status;
  return absl::DataLossError(absl::StrCat("engine: ", status.message()));
}

}  // namespace

ValueFile::ValueFile(ValueDirectory* directory, ValueExtent stored)
    : directory_(*directory),
      number_(stored.file),
      path_(absl::StrCat(directory->path, "/", ValueFileName(stored.file))),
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
    // Otherwise Sync() would submit the whole file at once and delay syncs of the acceptor log.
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
  auto bytes = ReadWritten(offset, static_cast<uint32_t>(written_end - offset));
  if (bytes.ok()) bytes->append(buffered);
  return bytes;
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

absl::Status ValueFile::VerifyChecksums() const {
  std::string buffer;
  absl::string_view unparsed;
  for (ValueExtent address{.file = number_}; address.offset < size_;) {
    address.size = kValueHeaderBytes + ByteReader(unparsed).ReadFixed<uint32_t>();
    if (unparsed.size() < address.size && address.end() <= size_) {
      ASSIGN_OR_RETURN(auto bytes, Read(address.offset, std::max(address.size, kBlockBytes)));
      unparsed = buffer = std::move(bytes);
      continue;
    }
    RETURN_IF_ERROR(ParseValueRecord(address, unparsed).status());
    unparsed.remove_prefix(address.size);
    address.offset += address.size;
  }
  return absl::OkStatus();
}

}  // namespace synod::storage
