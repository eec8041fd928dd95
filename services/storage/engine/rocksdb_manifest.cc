#include "services/storage/engine/rocksdb_manifest.h"

#include <algorithm>
#include <bit>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/durable_file.h"
#include "services/storage/media.h"

namespace synod::storage {
namespace {

// A record consists of a masked CRC-32C (u32), a length (u16), a type (u8) and the payload. The CRC
// covers the last two. No record crosses the end of a block.
constexpr size_t kManifestBlockBytes = 32 << 10;
constexpr size_t kTypeOffset = 6;
constexpr size_t kHeaderBytes = 7;
constexpr char kMaxType = 4;
constexpr uint32_t kCrcMaskDelta = 0xa282ead8;

uint32_t ShiftCrc(uint32_t crc) {
  return (crc >> 1) ^ ((crc & 1) * 0x82f63b78);
}

uint32_t ManifestCrc(absl::string_view bytes) {
  uint32_t crc = ~0u;
  for (const char byte : bytes) {
    crc ^= static_cast<uint8_t>(byte);
    for (int bit = 0; bit < 8; ++bit) crc = ShiftCrc(crc);
  }
  return std::rotr(~crc, 15) + kCrcMaskDelta;
}

// Returns the size of the record at `offset`, or zero if no intact record starts there.
size_t IntactRecordBytes(absl::string_view file, size_t offset) {
  ByteReader reader(file.substr(offset, kManifestBlockBytes - offset % kManifestBlockBytes));
  const auto crc = reader.ReadFixed<uint32_t>();
  const size_t size = size_t{1} + reader.ReadFixed<uint16_t>();
  if (!reader.ok() || size > reader.remaining().size()) return 0;
  const absl::string_view body = reader.remaining().substr(0, size);
  return body[0] > 0 && body[0] <= kMaxType && ManifestCrc(body) == crc ? kTypeOffset + size : 0;
}

// Returns the offset of the first damaged or incomplete record, or else the size of the file.
size_t IntactPrefixBytes(absl::string_view file) {
  size_t offset = 0;
  while (offset < file.size()) {
    const bool is_padding = kManifestBlockBytes - offset % kManifestBlockBytes < kHeaderBytes;
    const size_t size = is_padding ? 1 : IntactRecordBytes(file, offset);
    if (size == 0) break;
    offset += size;
  }
  return offset;
}

// Flips the one bit that makes the record at `offset` intact. Returns false if there is none.
bool CorrectRecord(std::string& file, size_t offset) {
  if (file.size() - offset < kHeaderBytes) return false;
  const auto try_flip = [&](size_t bit) {
    const auto mask = static_cast<char>(1 << bit % 8);
    file[offset + bit / 8] ^= mask;
    if (IntactRecordBytes(file, offset) > 0) return true;
    file[offset + bit / 8] ^= mask;
    return false;
  };
  for (size_t bit = 0; bit < 8 * kTypeOffset; ++bit) {
    if (try_flip(bit)) return true;
  }
  // Trying every other bit would take quadratic time. A CRC is linear, so the difference between
  // the stored and the computed CRC depends only on the distance of the bit from the end.
  ByteReader reader(absl::string_view(file).substr(offset));
  const auto stored = reader.ReadFixed<uint32_t>();
  const size_t size = size_t{1} + reader.ReadFixed<uint16_t>();
  if (size > reader.remaining().size()) return false;
  const uint32_t computed = ManifestCrc(reader.remaining().substr(0, size));
  const uint32_t difference = std::rotl((stored - kCrcMaskDelta) ^ (computed - kCrcMaskDelta), 15);
  uint32_t effect = 1;
  for (size_t distance = 1; distance <= 8 * size; ++distance) {
    effect = ShiftCrc(effect);
    if (effect == difference) return try_flip(8 * (kTypeOffset + size) - distance);
  }
  return false;
}

absl::StatusOr<std::vector<std::string>> ListManifests(const std::string& dir) {
  ASSIGN_OR_RETURN(auto names, Env::Posix()->List(dir));
  std::erase_if(names, [](const std::string& name) {
    return !name.starts_with("MANIFEST-") || name.ends_with(".tmp");
  });
  return names;
}

// Returns an empty string if the file is missing.
absl::StatusOr<std::string> ReadIfPresent(const std::string& path) {
  absl::StatusOr<std::string> contents = ReadWholeFile(Env::Posix(), path);
  if (absl::IsNotFound(contents.status())) return std::string();
  if (!contents.ok()) return AsDamage(contents.status());
  return contents;
}

absl::Status CorruptMetadataError(const std::string& path) {
  return absl::DataLossError(absl::StrCat("engine: ", path, " is corrupt"));
}

}  // namespace

absl::StatusOr<bool> RestoreRocksdbCurrent(const std::string& dir) {
  ASSIGN_OR_RETURN(const auto manifests, ListManifests(dir));
  if (manifests.size() != 1) return false;
  const std::string expected = manifests[0] + "\n";
  // A file that stays unreadable is replaced too, because it can have no other valid contents.
  absl::StatusOr<std::string> stored = ReadIfPresent(dir + "/CURRENT");
  if (!stored.ok()) stored = ReadIfPresent(dir + "/CURRENT");
  if (!stored.ok() && !IsDeviceError(stored.status())) return stored.status();
  const std::string current = stored.value_or("");
  ASSIGN_OR_RETURN(const auto names, Env::Posix()->List(dir));
  // Without CURRENT, RocksDB would create an empty database in place of this one.
  const bool is_lost = current.empty() && std::ranges::any_of(names, [](const auto& name) {
                         return name.ends_with(".sst");
                       });
  const bool is_damaged = current.size() == expected.size() && current != expected;
  if (!is_lost && !is_damaged) return false;
  RETURN_IF_ERROR(WriteDurably(Env::Posix(), dir, "CURRENT", expected));
  return true;
}

absl::Status CheckRocksdbManifest(const std::string& dir) {
  ASSIGN_OR_RETURN(const std::string current, ReadIfPresent(dir + "/CURRENT"));
  if (!current.starts_with("MANIFEST-")) return absl::OkStatus();
  const std::string path = absl::StrCat(dir, "/", current.substr(0, current.find('\n')));
  ASSIGN_OR_RETURN(const std::string file, ReadIfPresent(path));
  for (size_t offset = IntactPrefixBytes(file); offset < file.size(); ++offset) {
    if (IntactRecordBytes(file, offset) > 0) return CorruptMetadataError(path);
  }
  return absl::OkStatus();
}

absl::Status SalvageRocksdbMetadata(const std::string& dir) {
  ASSIGN_OR_RETURN(const auto manifests, ListManifests(dir));
  for (const std::string& name : manifests) {
    ASSIGN_OR_RETURN(std::string file, ReadWholeFile(Env::Posix(), absl::StrCat(dir, "/", name)));
    while (CorrectRecord(file, IntactPrefixBytes(file))) {
      RETURN_IF_ERROR(WriteDurably(Env::Posix(), dir, name, file));
    }
  }
  if (manifests.size() != 1) return absl::OkStatus();
  return WriteDurably(Env::Posix(), dir, "CURRENT", manifests[0] + "\n");
}

absl::Status VerifyRocksdbMetadata(const std::string& dir, const RocksdbMetadata& metadata) {
  for (const std::string& name : metadata.names) {
    const absl::StatusOr<std::string> contents = ReadWholeFile(Env::Posix(), dir + name);
    if (IsDeviceError(contents.status()) || absl::IsNotFound(contents.status())) {
      return WithIoErrorClass(absl::DataLossError(contents.status().message()),
                              IoErrorClassOf(contents.status()));
    }
    RETURN_IF_ERROR(contents.status());
    if (name.starts_with("/MANIFEST-") && IntactPrefixBytes(*contents) < metadata.manifest_bytes)
      return CorruptMetadataError(dir + name);
    if (name != "/CURRENT") continue;
    // RocksDB points CURRENT to a new MANIFEST before it reports that file as live.
    ASSIGN_OR_RETURN(const auto manifests, ListManifests(dir));
    const auto is_named = [&](const std::string& manifest) { return *contents == manifest + "\n"; };
    if (std::ranges::none_of(manifests, is_named)) return CorruptMetadataError(dir + name);
  }
  return absl::OkStatus();
}

}  // namespace synod::storage
