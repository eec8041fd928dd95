#include "services/storage/snapshot/snapshot.h"

#include <xxhash.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/engine/value_record.h"
#include "services/storage/log/tolerant_read.h"
#include "services/storage/media.h"
#include "services/storage/sealed.h"

namespace synod::storage {
namespace {

constexpr absl::string_view kSnapshotMagic = "SYNDSNP2";
constexpr size_t kMaxNameBytes = 255;
constexpr size_t kMaxUnreadableBytes = 64 << 10;  // Per chunk. Beyond it, the transfer fails.

// File names come from another process and are used in paths, so they must be validated.
bool IsValidFileName(absl::string_view name) {
  return !name.empty() && name.size() <= kMaxNameBytes && name[0] != '.' &&
         std::all_of(name.begin(), name.end(),
                     [](char c) { return c > ' ' && c <= '~' && c != '/' && c != '\\'; });
}

absl::Status InvalidDescriptorError(absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat("snapshot descriptor: ", reason));
}

}  // namespace

std::string SnapshotDescriptor::Encode() const {
  std::string out;
  AppendFixed(out, cluster.value());
  AppendFixed(out, slot.value());
  AppendFixed(out, static_cast<uint32_t>(files.size()));
  for (const SnapshotFile& file : files) {
    AppendBytes(out, file.name);
    AppendFixed(out, file.bytes);
    AppendFixed(out, file.checksum);
  }
  return Seal(kSnapshotMagic, out);  // Adds the magic string and a checksum.
}

absl::StatusOr<SnapshotDescriptor> SnapshotDescriptor::Parse(absl::string_view bytes) {
  ASSIGN_OR_RETURN(const absl::string_view contents,
                   Unseal("snapshot descriptor", kSnapshotMagic, bytes));
  ByteReader reader(contents);
  SnapshotDescriptor snapshot;
  snapshot.cluster = ClusterId(reader.ReadFixed<uint64_t>());
  snapshot.slot = Slot(reader.ReadFixed<uint64_t>());
  const auto count = reader.ReadFixed<uint32_t>();
  if (count > kMaxSnapshotFiles) return InvalidDescriptorError("too many files");
  for (uint32_t i = 0; i < count && reader.ok(); ++i) {
    SnapshotFile file;
    file.name = std::string(reader.ReadBytes());
    file.bytes = reader.ReadFixed<uint64_t>();
    file.checksum = reader.ReadFixed<uint64_t>();
    if (!IsValidFileName(file.name)) return InvalidDescriptorError("invalid file name");
    if (!snapshot.files.empty() && file.name <= snapshot.files.back().name) {
      return InvalidDescriptorError("files are not sorted by name");
    }
    snapshot.files.push_back(std::move(file));
  }
  if (!reader.done()) return InvalidDescriptorError("truncated or has trailing bytes");
  return snapshot;
}

uint64_t SnapshotDescriptor::id() const {
  const std::string bytes = Encode();
  return std::max<uint64_t>(1, XXH3_64bits(bytes.data(), bytes.size()));
}

uint64_t SnapshotDescriptor::TotalBytes() const {
  uint64_t total = 0;
  for (const SnapshotFile& file : files) total += file.bytes;
  return total;
}

absl::StatusOr<SnapshotDescriptor> DescribeSnapshot(Env* env, const std::string& dir,
                                                    ClusterId cluster, Slot slot,
                                                    const std::atomic<bool>* cancel) {
  ASSIGN_OR_RETURN(const auto names, env->List(dir));
  if (names.size() > kMaxSnapshotFiles) {
    return absl::ResourceExhaustedError(absl::StrCat(
        "snapshot ", dir, ": too many files (", names.size(), ", limit ", kMaxSnapshotFiles, ")"));
  }
  SnapshotDescriptor snapshot{cluster, slot, {}};
  for (const std::string& name : names) {
    if (cancel != nullptr && cancel->load()) {
      return absl::CancelledError(absl::StrCat("snapshot ", dir, ": canceled"));
    }
    ASSIGN_OR_RETURN(auto file, env->Open(absl::StrCat(dir, "/", name)));
    ASSIGN_OR_RETURN(const uint64_t bytes, file->Size());
    ASSIGN_OR_RETURN(const auto checksum,
                     HasFileChecksum(name) ? ComputeFileChecksum(*file, bytes) : 0);
    snapshot.files.push_back({name, bytes, checksum});
  }
  return snapshot;
}

absl::StatusOr<std::string> ReadSnapshotChunk(Env* env, const std::string& dir,
                                              const SnapshotDescriptor& snapshot, size_t file_index,
                                              uint64_t offset, size_t max_bytes) {
  if (file_index >= snapshot.files.size() || offset >= snapshot.files[file_index].bytes) {
    return absl::OutOfRangeError(absl::StrCat("snapshot ", dir, ": file ", file_index, ", offset ",
                                              offset, " is out of range"));
  }
  const SnapshotFile& entry = snapshot.files[file_index];
  const uint64_t size = std::min<uint64_t>(
      {std::max<size_t>(1, max_bytes), kMaxSnapshotChunkBytes, entry.bytes - offset});
  const std::string path = absl::StrCat(dir, "/", entry.name);
  ASSIGN_OR_RETURN(const auto file, env->Open(path));
  auto chunk = file->ReadAt(offset, size);
  if (IsDeviceError(chunk.status()) && !HasFileChecksum(entry.name)) {
    // Nothing rewrites a bad sector that holds only dead values. The receiver repairs live ones.
    const UncachedReads uncached;
    ASSIGN_OR_RETURN(TolerantReadResult read, ReadTolerantly(*file, offset, size));
    uint64_t lost_bytes = 0;
    for (const UnreadableRange& range : read.unreadable_ranges)
      lost_bytes += range.end - range.first;
    if (lost_bytes <= kMaxUnreadableBytes) chunk = std::move(read.bytes);
  }
  if (chunk.ok() && chunk->size() != size) {
    return absl::DataLossError(absl::StrCat(path, ": unexpected end of file"));
  }
  return chunk;
}

bool HasFileChecksum(absl::string_view name) {
  return !absl::StartsWith(name, kValueFilePrefix);
}

absl::StatusOr<uint64_t> ComputeFileChecksum(const File& file, uint64_t bytes) {
  const std::unique_ptr<XXH3_state_t, decltype(&XXH3_freeState)> state(XXH3_createState(),
                                                                       XXH3_freeState);
  XXH3_64bits_reset(state.get());
  for (uint64_t offset = 0; offset < bytes;) {
    ASSIGN_OR_RETURN(
        const std::string chunk,
        file.ReadAt(offset, std::min<uint64_t>(kMaxSnapshotChunkBytes, bytes - offset)));
    if (chunk.empty()) return absl::DataLossError("unexpected end of file");
    XXH3_64bits_update(state.get(), chunk.data(), chunk.size());
    offset += chunk.size();
  }
  return XXH3_64bits_digest(state.get());
}

absl::Status RemoveDirectory(Env* env, const std::string& dir) {
  const auto names = env->List(dir);
  if (absl::IsNotFound(names.status())) return absl::OkStatus();
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) RETURN_IF_ERROR(env->Remove(absl::StrCat(dir, "/", name)));
  absl::Status remove_status = env->Remove(dir);
  return absl::IsNotFound(remove_status) ? absl::OkStatus() : remove_status;
}

}  // namespace synod::storage
