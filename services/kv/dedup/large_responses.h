// Stored responses that are too large to be inlined in their entries. Internal to this directory.
//
// Large responses have a separate budget, so that a few of them cannot evict entries. A retry whose
// response was evicted is still recognized and is not executed again. Usage is tracked per share,
// which is an authenticated user or a group of anonymous connections. When the budget is exceeded,
// the oldest responses of the largest shares are evicted.
//
// Not thread-safe. Read failures are reported through the RecordReader.
#ifndef SYNOD_SERVICES_KV_DEDUP_LARGE_RESPONSES_H_
#define SYNOD_SERVICES_KV_DEDUP_LARGE_RESPONSES_H_

#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/dedup/records.h"
#include "services/kv/mvcc/write_set.h"

namespace synod::kv {

class LargeResponses {
 public:
  // `reader` reads `writes`. Both must outlive this object.
  LargeResponses(RecordReader& reader, WriteSet& writes, int64_t max_bytes)
      : reader_(reader), writes_(writes), max_bytes_(max_bytes) {}

  // Stores `response`, charges it to `share`, and returns the key of its record. The record exists
  // until it is erased or evicted, and its key is never reused.
  std::string Add(int64_t share, std::string response);

  // Does nothing if the response has been evicted.
  void Erase(absl::string_view key);

 private:
  struct Usage;

  // Erases at least `bytes` of responses and returns the number of bytes freed.
  int64_t Evict(int64_t bytes);
  void SaveShare(const std::string& key, const Usage& share);

  RecordReader& reader_;
  WriteSet& writes_;
  const int64_t max_bytes_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_LARGE_RESPONSES_H_
