// The format of the value log (see engine.h). A file of the log is a sequence of records:
//
//   size of the value (u32), checksum (u32), value
//
// The checksum covers the value and its address, so a record fails verification anywhere else.
//
// Thread safety: the functions keep no state.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_RECORD_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_RECORD_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

inline constexpr uint32_t kValueHeaderBytes = 8;

// A range of bytes in one file of the value log. The address of a value is the extent of its
// record, including the header.
struct ValueExtent {
  uint64_t file = 0;  // File numbers start at 1. A flushed number is never reused.
  uint32_t offset = 0;
  uint32_t size = 0;

  uint64_t end() const { return uint64_t{offset} + size; }
  bool empty() const { return size == 0; }

  friend bool operator==(const ValueExtent&, const ValueExtent&) = default;
};

// Appends the record of `value` to `records` and returns its address. `records` must later be
// written directly after `tail`.
ValueExtent AppendValueRecord(ValueExtent tail, absl::string_view value, std::string& records);

// Returns the value in the record at `address`. `bytes` must start with that record, and the result
// points into it. Returns DataLoss if the record is truncated or corrupt.
absl::StatusOr<absl::string_view> ParseValueRecord(ValueExtent address, absl::string_view bytes);

// Returns the unverified size, including the header, of the record with which `bytes` starts.
uint64_t ValueRecordSize(absl::string_view bytes);

inline constexpr absl::string_view kValueFilePrefix = "values-";
std::string ValueFileName(uint64_t file);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_RECORD_H_
