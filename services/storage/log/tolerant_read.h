// Reads a file while skipping over unreadable sectors. The contents of such a sector are unknown,
// and a later read may return them.
#ifndef SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_
#define SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/storage/env.h"

namespace synod::storage {

// How the recovery of a log handles a device error of a read.
enum class OnReadError : uint8_t {
  kFail,  // Return the error.
  kSkip,  // Continue without the data, and report it as lost.
};

struct UnreadableRange {
  uint64_t first = 0;  // Offset in the file.
  uint64_t end = 0;
};

struct TolerantReadResult {
  std::string bytes;                               // Unreadable bytes are replaced with zeros.
  std::vector<UnreadableRange> unreadable_ranges;  // In ascending order.
  absl::Status error;  // The error of the first unreadable sector, if any.
};

// Reads up to `size` bytes at `offset`. Returns fewer bytes only at the end of the file. Fails if
// a read fails for any reason other than a device error.
absl::StatusOr<TolerantReadResult> ReadTolerantly(const File& file, uint64_t offset, uint64_t size);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_
