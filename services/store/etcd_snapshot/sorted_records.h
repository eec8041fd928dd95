// An external merge sort that orders records by key with bounded memory. Records are sorted in
// batches, called runs. Each run is written to a temporary file, and a Reader merges the runs.
//
// The file is unlinked on creation, so its space is reclaimed when this object is destroyed or the
// process exits. To avoid filling the disk, a run is written only if at least
// Options::reserve_bytes of disk space would remain free.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_SORTED_RECORDS_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_SORTED_RECORDS_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::etcd_snapshot {

class SortedRecords {
 public:
  struct Options {
    std::string dir;                 // Directory for the temporary file. Must exist.
    uint64_t reserve_bytes = 0;      // Disk space to leave free.
    size_t memory_bytes = 16 << 20;  // Approximate limit on the size of the buffers.
  };

  explicit SortedRecords(Options options) : options_(std::move(options)) {}
  ~SortedRecords();
  SortedRecords(const SortedRecords&) = delete;
  SortedRecords& operator=(const SortedRecords&) = delete;

  const Options& options() const { return options_; }

  // Adds a record. Keys must be unique. Returns ResourceExhausted if there is not enough disk
  // space.
  absl::Status Add(absl::string_view key, absl::string_view value);

  // Flushes the buffered records. Must be called after the last Add().
  absl::Status FinishAdding();

  // Iterates over all records in key order. Multiple readers may exist at the same time. The
  // SortedRecords object must outlive its readers.
  class Reader {
   public:
    explicit Reader(const SortedRecords& records);
    ~Reader();

    // Advances to the next record. Returns false if there are no more records, and DataLoss if the
    // record does not match its checksum.
    absl::StatusOr<bool> Next();
    absl::string_view key() const;    // Valid until the next call to Next().
    absl::string_view value() const;  // Valid until the next call to Next().

   private:
    class RunReader;
    // The runs that Next() must advance before it picks the smallest key.
    std::vector<std::unique_ptr<RunReader>> runs_to_advance_;
    std::vector<std::unique_ptr<RunReader>> merge_heap_;  // Min-heap ordered by current key.
  };

 private:
  struct BufferedRecord {
    size_t offset;  // Offset in buffer_.
    size_t bytes;
    size_t key_bytes;
  };
  struct Range {
    uint64_t begin;
    uint64_t end;
  };

  absl::Status SpillRun();
  absl::Status Write(absl::string_view bytes);

  const Options options_;
  std::string buffer_;                            // Encoded records in insertion order.
  std::vector<BufferedRecord> buffered_records_;  // Locations of the records in buffer_.
  int fd_ = -1;
  uint64_t bytes_written_ = 0;
  std::vector<Range> runs_;  // File ranges of the sorted runs.
};

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_SORTED_RECORDS_H_
