#include "services/storage/engine/rocksdb_manifest.h"

#include <algorithm>
#include <bit>
#include <optional>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/storage/durable_file.h"

namespace synod::storage {
namespace {

// A record consists of a masked CRC-32C (u32), a length (u16), a type (u8) and the payload. The CRC
// covers the last two. No record crosses the end of a block.
constexpr size_t kManifestBlockBytes = 32 << 10;
constexpr size_t kTypeOffset = 6;
constexpr size_t kHeaderBytes = 7;
constexpr char kMaxType = 4;

uint32_t ShiftCrc(uint32_t crc) {
  return (crc >> 1) ^ ((crc & 1) * 0x82f63b78);
}

struct ManifestRecord {
  size_t size = 0;        // Zero if the record does not fit into its block or the file.
  uint32_t syndrome = 1;  // The XOR of the stored and the computed CRC.
};

ManifestRecord ParseRecord(absl::string_view file, size_t offset) {
  ByteReader reader(file.substr(offset, kManifestBlockBytes - offset % kManifestBlockBytes));
  const uint32_t stored = std::rotl(reader.ReadFixed<uint32_t>() - 0xa282ead8, 15);
  const size_t covered = size_t{1} + reader.ReadFixed<uint16_t>();
  if (!reader.ok() || covered > reader.remaining().size()) return {};
  uint32_t crc = ~0u;
  for (const char byte : reader.remaining().substr(0, covered)) {
    crc ^= static_cast<uint8_t>(byte);
    for (int bit = 0; bit < 8; ++bit) crc = ShiftCrc(crc);
  }
  return {kTypeOffset + covered, stored ^ ~crc};
}

// Flips the bit that makes the record at `offset` valid. Returns false if there is none.
bool CorrectRecord(std::string& file, size_t offset) {
  const auto try_flip = [&](size_t bit) {
    const auto mask = static_cast<char>(1 << bit % 8);
    file[offset + bit / 8] ^= mask;
    if (ParseRecord(file, offset).syndrome == 0) return true;
    file[offset + bit / 8] ^= mask;
    return false;
  };
  for (size_t bit = 0; bit < 8 * kTypeOffset; ++bit) {
    if (try_flip(bit)) return true;
  }
  // A CRC is linear, so the syndrome depends only on the distance of the bit from the end.
  const ManifestRecord record = ParseRecord(file, offset);
  uint32_t syndrome = 1;
  for (size_t end = 8 * record.size; end > 8 * kTypeOffset; --end) {
    syndrome = ShiftCrc(syndrome);
    if (syndrome == record.syndrome) return try_flip(end - 1);
  }
  return false;
}

// Returns the number of corrections, or nothing if there is uncorrectable damage before the tail.
std::optional<uint64_t> CorrectRecords(std::string& file) {
  uint64_t count = 0;
  size_t offset = 0;
  while (offset + kHeaderBytes <= file.size()) {
    if (kManifestBlockBytes - offset % kManifestBlockBytes < kHeaderBytes) {
      ++offset;  // Padding.
    } else if (const ManifestRecord record = ParseRecord(file, offset); record.syndrome == 0) {
      offset += record.size;
    } else if (CorrectRecord(file, offset)) {
      ++count;
    } else {
      break;
    }
  }
  for (; offset + kHeaderBytes <= file.size(); ++offset) {
    const char type = file[offset + kTypeOffset];
    if (type > 0 && type <= kMaxType && ParseRecord(file, offset).syndrome == 0)
      return std::nullopt;
  }
  return count;
}

}  // namespace

// RocksDB reports the files that are missing or unreadable.
absl::StatusOr<uint64_t> CorrectRocksdbManifest(const std::string& dir) {
  std::string current = ReadWholeFile(Env::Posix(), dir + "/CURRENT").value_or("");
  ASSIGN_OR_RETURN(auto names, Env::Posix()->List(dir));
  // Without CURRENT, RocksDB would create an empty database in place of this one.
  const bool is_current_lost = current.empty() && std::ranges::any_of(names, [](const auto& name) {
                                 return name.ends_with(".sst");
                               });
  std::erase_if(names, [](const std::string& name) {
    return !name.starts_with("MANIFEST-") || name.ends_with(".tmp");
  });
  const bool is_current_damaged = names.size() == 1 &&
                                  (is_current_lost || current.size() == names[0].size() + 1) &&
                                  current != names[0] + "\n";
  if (is_current_damaged) {
    current = names[0] + "\n";
    RETURN_IF_ERROR(WriteDurably(Env::Posix(), dir, "CURRENT", current));
  }
  const std::string name = current.substr(0, current.find('\n'));
  if (std::ranges::count(names, name) == 0) return 0;
  const std::string path = absl::StrCat(dir, "/", name);
  std::string file = ReadWholeFile(Env::Posix(), path).value_or("");
  const std::optional<uint64_t> count = CorrectRecords(file);
  if (!count) return absl::DataLossError(absl::StrCat("engine: ", path, " is corrupt"));
  if (*count > 0) {  // Writes in place, because another process may have the database open.
    ASSIGN_OR_RETURN(const auto output, Env::Posix()->Open(path));
    RETURN_IF_ERROR(output->WriteAt(0, file));
    RETURN_IF_ERROR(output->Sync());
  }
  return *count + (is_current_damaged ? 1 : 0);
}

}  // namespace synod::storage
