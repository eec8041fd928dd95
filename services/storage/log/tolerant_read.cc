#include "services/storage/log/tolerant_read.h"

#include <algorithm>

#include "common/base/io_error.h"
#include "services/storage/log/record_codec.h"

namespace synod::storage {
namespace {

constexpr uint64_t kChunkBytes = 1 << 20;
// Each failed read can be slow, so a long unreadable range is probed in larger steps.
constexpr uint64_t kLongRangeBytes = 128 << 10;
constexpr uint64_t kLongRangeStepBytes = 64 << 10;

uint64_t StepBytes(const TolerantReadResult& result, uint64_t offset) {
  if (result.unreadable_ranges.empty()) return kSectorBytes;
  const UnreadableRange& last = result.unreadable_ranges.back();
  return last.end == offset && last.end - last.first >= kLongRangeBytes ? kLongRangeStepBytes
                                                                        : kSectorBytes;
}

// Appends up to `size` bytes read at `offset` to `out`.
absl::Status ReadAndAppend(const File& file, uint64_t offset, uint64_t size, std::string& out) {
  const auto read = file.ReadAt(offset, size);
  if (read.ok()) out += *read;
  return read.status();
}

void AppendUnreadableRange(uint64_t offset, uint64_t size, TolerantReadResult& out) {
  out.bytes.append(size, '\0');
  if (!out.unreadable_ranges.empty() && out.unreadable_ranges.back().end == offset) {
    out.unreadable_ranges.back().end = offset + size;
  } else {
    out.unreadable_ranges.push_back({offset, offset + size});
  }
}

}  // namespace

absl::StatusOr<TolerantReadResult> ReadTolerantly(const File& file, uint64_t offset,
                                                  uint64_t size) {
  TolerantReadResult out;
  out.bytes.reserve(size);
  const uint64_t end = offset + size;
  for (uint64_t chunk_start = offset, chunk_end; chunk_start < end; chunk_start = chunk_end) {
    chunk_end = std::min(chunk_start + kChunkBytes, end);
    if (ReadAndAppend(file, chunk_start, chunk_end - chunk_start, out.bytes).ok()) {
      if (offset + out.bytes.size() < chunk_end) break;  // End of file.
      continue;
    }
    for (uint64_t sector_start = chunk_start, sector_end; sector_start < chunk_end;
         sector_start = sector_end) {
      const uint64_t step = StepBytes(out, sector_start);
      sector_end = std::min((sector_start / step + 1) * step, chunk_end);
      const absl::Status status =
          ReadAndAppend(file, sector_start, sector_end - sector_start, out.bytes);
      if (!status.ok()) {
        if (!IsDeviceError(status)) return status;
        out.error.Update(status);
        AppendUnreadableRange(sector_start, sector_end - sector_start, out);
      }
      if (offset + out.bytes.size() < sector_end) return out;
    }
  }
  return out;
}

}  // namespace synod::storage
