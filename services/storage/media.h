// Reads past the page cache, and writes over bad sectors. A check for damage needs such reads,
// because a cached page hides a bad sector until the page is evicted.
//
// Thread safety: an UncachedReads object affects only the thread that creates it.
#ifndef SYNOD_SERVICES_STORAGE_MEDIA_H_
#define SYNOD_SERVICES_STORAGE_MEDIA_H_

#include <cstddef>
#include <cstdint>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/io_error.h"
#include "services/storage/env.h"

namespace synod::storage {

inline constexpr size_t kPageBytes = DirectWriter::kBlockBytes;

// Returns the number of pages that `bytes` occupy.
constexpr uint64_t PageCount(uint64_t bytes) {
  return (bytes + kPageBytes - 1) / kPageBytes;
}

// Returns whether a read has found wrong bytes or may have hit a bad sector. A verified copy may
// then replace the data. Any other error says nothing about the data.
inline bool IsCorruptOrUnreadable(const absl::Status& status) {
  return absl::IsDataLoss(status) || IsDeviceError(status);
}

// Converts the device error of a read to DataLoss, so that the data gets repaired. IsDeviceError()
// still tells the result from verified damage. Returns any other status unchanged.
inline absl::Status AsDamage(const absl::Status& status) {
  if (!IsDeviceError(status)) return status;
  return WithIoErrorClass(absl::DataLossError(status.message()), IoErrorClass::kDevice);
}

// For the lifetime of the object, the calling thread's reads through Env::Posix() and the engine
// come from the device, and neither add nor evict cached pages. Filesystems without direct I/O
// still use the page cache. Of nested objects, the innermost one applies.
class UncachedReads {
 public:
  explicit UncachedReads(bool enable = true) : was_enabled_(std::exchange(is_enabled_, enable)) {}
  UncachedReads(const UncachedReads&) = delete;
  UncachedReads& operator=(const UncachedReads&) = delete;
  ~UncachedReads() { is_enabled_ = was_enabled_; }

  static bool is_enabled() { return is_enabled_; }

 private:
  static inline thread_local bool is_enabled_ = false;
  const bool was_enabled_;
};

// Like File::WriteAt(), which fails if it covers only part of an unreadable page, because the
// kernel must read that page first. This function then writes whole pages. Unreadable bytes next to
// `data` become zeros, and the file may grow to the end of its last page.
absl::Status OverwriteDamage(File& file, uint64_t offset, absl::string_view data);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_MEDIA_H_
