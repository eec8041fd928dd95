// Reads a file while skipping over unreadable sectors.
#ifndef SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_
#define SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_

#include <cstdint>
#include <string>
#include <vector>

#include "services/storage/env.h"

namespace synod::storage {

struct UnreadableRange {
  uint64_t first = 0;  // Offset in the file.
  uint64_t end = 0;
};

struct TolerantReadResult {
  std::string bytes;                               // Unreadable bytes are replaced with zeros.
  std::vector<UnreadableRange> unreadable_ranges;  // In ascending order.
};

// Reads up to `size` bytes at `offset`. Returns fewer bytes only at the end of the file.
TolerantReadResult ReadTolerantly(const File& file, uint64_t offset, uint64_t size);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_TOLERANT_READ_H_
