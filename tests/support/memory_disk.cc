#include "tests/support/memory_disk.h"

#include <xxhash.h>

#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"

namespace synod::storage {
namespace {

constexpr uint64_t kMagic = 0x32474d49444e5953;  // "SYNDIMG2"
constexpr size_t kPartBytes = 8 << 10;
constexpr size_t kChecksumBytes = sizeof(uint64_t);

// Encodes one part (one file) of an image (see memory_disk.h) in this format:
//   magic (u64), part index (u32), part count (u32)
//   for each entry: column (u8, starting at 1), key, value
//   terminator (u8, 0)
//   checksum of all preceding bytes (u64)
std::string EncodePart(const std::string& entries, size_t index, size_t part_count) {
  std::string out;
  AppendFixed(out, kMagic);
  AppendFixed(out, static_cast<uint32_t>(index));
  AppendFixed(out, static_cast<uint32_t>(part_count));
  out += entries;
  AppendFixed<uint8_t>(out, 0);
  AppendFixed<uint64_t>(out, XXH3_64bits(out.data(), out.size()));
  return out;
}

bool ChecksumMatches(absl::string_view part) {
  if (part.size() < kChecksumBytes) return false;
  ByteReader trailer(part.substr(part.size() - kChecksumBytes));
  return trailer.ReadFixed<uint64_t>() == XXH3_64bits(part.data(), part.size() - kChecksumBytes);
}

struct PartHeader {
  uint32_t index = 0;
  uint32_t part_count = 0;
};

bool DecodePart(absl::string_view part, PartHeader& header, MemoryImage& image) {
  if (!ChecksumMatches(part)) return false;
  ByteReader reader(part);
  if (reader.ReadFixed<uint64_t>() != kMagic) return false;
  header.index = reader.ReadFixed<uint32_t>();
  header.part_count = reader.ReadFixed<uint32_t>();
  while (const size_t column = reader.ReadFixed<uint8_t>()) {
    if (column > image.size()) return false;
    const absl::string_view key = reader.ReadBytes();
    image[column - 1].Put(key, reader.ReadBytes());
  }
  reader.ReadFixed<uint64_t>();
  return reader.done();
}

}  // namespace

std::vector<std::string> EncodeImage(const MemoryImage& image) {
  std::vector<std::string> parts(1);
  for (size_t column = 0; column < image.size(); ++column) {
    MemoryTree::Cursor cursor(image[column]);
    for (cursor.SeekFirst(); cursor.valid(); cursor.Next()) {
      if (parts.back().size() >= kPartBytes) parts.emplace_back();
      AppendFixed(parts.back(), static_cast<uint8_t>(column + 1));
      AppendBytes(parts.back(), cursor.key());
      AppendBytes(parts.back(), cursor.value());
    }
  }
  for (size_t i = 0; i < parts.size(); ++i) parts[i] = EncodePart(parts[i], i, parts.size());
  return parts;
}

absl::StatusOr<MemoryImage> DecodeImage(const std::vector<std::string>& parts) {
  MemoryImage image;
  std::set<uint32_t> seen_indexes;
  for (const std::string& part : parts) {
    PartHeader header;
    if (!DecodePart(part, header, image)) return absl::DataLossError("corrupt image part");
    if (header.part_count != parts.size() || header.index >= header.part_count ||
        !seen_indexes.insert(header.index).second) {
      return absl::DataLossError("image parts are inconsistent or missing");
    }
  }
  return image;
}

absl::StatusOr<MemoryImage> MemoryDisk::Open(const std::string& dir) {
  absl::MutexLock lock(&mutex_);
  if (env_ != nullptr) {
    if (absl::Status status = ImportFiles(dir); !status.ok()) {
      images_.erase(dir);
      return absl::DataLossError(absl::StrCat("engine ", dir, ": ", status.message()));
    }
  }
  return images_[dir].image;
}

MemoryImage MemoryDisk::Load(const std::string& dir) const {
  absl::MutexLock lock(&mutex_);
  const auto found = images_.find(dir);
  return found == images_.end() ? MemoryImage() : found->second.image;
}

absl::StatusOr<std::vector<std::string>> MemoryDisk::ReadFiles(const std::string& dir) const {
  std::vector<std::string> files;
  const auto names = env_->List(dir);
  if (absl::IsNotFound(names.status())) return files;
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    const auto file = env_->Open(absl::StrCat(dir, "/", name));
    if (!file.ok()) return file.status();
    const auto size = (*file)->Size();
    if (!size.ok()) return size.status();
    auto bytes = (*file)->ReadAt(0, *size);
    if (!bytes.ok()) return bytes.status();
    files.push_back(*std::move(bytes));
  }
  return files;
}

// Loads the image for `dir` from the directory's files. Does nothing if the same files were
// imported before, because the engine may have stored a newer image since then.
absl::Status MemoryDisk::ImportFiles(const std::string& dir) {
  const auto files = ReadFiles(dir);
  if (!files.ok()) return files.status();
  uint64_t checksum = 0;
  for (const std::string& file : *files) {
    checksum = XXH3_64bits_withSeed(file.data(), file.size(), checksum);
  }
  StoredImage& stored = images_[dir];
  if (stored.files_checksum == checksum) return absl::OkStatus();
  if (files->empty()) return absl::DataLossError("image files are missing");
  auto image = DecodeImage(*files);
  if (!image.ok()) return image.status();
  stored = {*std::move(image), checksum};
  return absl::OkStatus();
}

void MemoryDisk::Store(const std::string& dir, MemoryImage image) {
  absl::MutexLock lock(&mutex_);
  images_[dir].image.swap(image);
}

void MemoryDisk::Remove(const std::string& dir) {
  absl::MutexLock lock(&mutex_);
  images_.erase(dir);
}

absl::Status MemoryDisk::Checkpoint(const std::string& dir, MemoryImage image) {
  if (env_ == nullptr) {
    absl::MutexLock lock(&mutex_);
    if (images_.try_emplace(dir, StoredImage{std::move(image), 0}).second) return absl::OkStatus();
    return absl::AlreadyExistsError(absl::StrCat("checkpoint ", dir, " exists"));
  }
  if (absl::Status status = env_->CreateDirs(dir); !status.ok()) return status;
  const std::vector<std::string> parts = EncodeImage(image);
  for (size_t i = 0; i < parts.size(); ++i) {
    auto file = env_->CreateZeroed(absl::StrCat(dir, "/image-", absl::Dec(i, absl::kZeroPad6)), 0);
    if (!file.ok()) return file.status();
    if (absl::Status status = (*file)->WriteAt(0, parts[i]); !status.ok()) return status;
    if (absl::Status status = (*file)->Sync(); !status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace synod::storage
