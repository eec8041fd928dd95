// Stores the responses that are too large to be kept inline in a deduplication table entry
// (table.h). Internal to this directory.
//
// Large responses have their own limit on total size, so that a few of them cannot push other
// entries out of the table. Even after a response is evicted, a retry of its request is recognized
// and is not executed again. The responses are grouped into "shares". Each authenticated user has
// one share, and so does each group of anonymous connections. When the size limit is exceeded, the
// largest shares lose their oldest responses.
//
// Not thread-safe. Read failures are reported through the RecordReader (records.h).
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_LARGE_RESPONSES_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_LARGE_RESPONSES_H_

#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "services/store/kv/dedup/records.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

class LargeResponses {
 public:
  // `reader` must read from `writes`. All arguments must outlive this object.
  LargeResponses(RecordReader& reader, WriteSet& writes, const DedupLimits& limits)
      : reader_(reader), writes_(writes), limits_(limits) {}

  // Stores `response`, adds it to the given share, and returns the key of its record. The record
  // exists until it is erased or evicted, and its key is never reused.
  std::string Add(int64_t share_number, std::string response);

  // Erases the response stored under `key`. Does nothing if it has already been evicted.
  void Erase(absl::string_view key);

 private:
  struct Usage;

  // Erases responses until at least `bytes` bytes have been freed. Returns the number of bytes
  // freed.
  int64_t Evict(int64_t bytes);
  void SaveShare(const std::string& key, const Usage& share);

  RecordReader& reader_;
  WriteSet& writes_;
  const DedupLimits& limits_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_LARGE_RESPONSES_H_
