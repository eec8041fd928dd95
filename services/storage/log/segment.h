// A segment of the acceptor log. It consists of a file of record batches and a file of record
// identifiers (see record_codec.h). Both files are zero-filled at creation.
//
// The intact parts of a damaged segment remain readable, but the segment is never written to again
// and its files are never recycled.
//
// Thread safety: ReadValue(), Verify(), num_records() and the accessors of const fields are
// thread-safe. All other methods must be called from the log writer thread.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SEGMENT_H_
#define SYNOD_SERVICES_STORAGE_LOG_SEGMENT_H_

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/paxos/value.h"
#include "services/storage/env.h"
#include "services/storage/log/record_codec.h"
#include "services/storage/log/segment_scan.h"

namespace synod::storage {

class Segment {
 public:
  // For a new segment, both files must be initialized for `identity` and contain no records. For an
  // existing segment, call Restore() next. Pass null for a missing file.
  Segment(std::string dir, SegmentIdentity identity, uint64_t bytes, std::unique_ptr<File> records,
          std::unique_ptr<File> identifiers);
  Segment(const Segment&) = delete;
  Segment& operator=(const Segment&) = delete;

  // Initializes the segment from a scan of its files.
  void Restore(const SegmentScan& scan, bool damaged);

  uint64_t id() const { return identity_.id; }
  uint64_t bytes() const { return bytes_; }
  bool damaged() const { return damaged_; }
  void MarkDamaged() { damaged_ = true; }
  uint64_t num_records() const { return num_records_; }

  // Returns how many records from the front of `records` fit into this segment as one batch.
  // Returns 0 if the segment is damaged.
  size_t CountRecordsThatFit(absl::Span<const LogRecord> records) const;

  // Appends a batch with one write and one sync, then writes its identifiers without syncing them.
  absl::StatusOr<std::vector<RecordDescriptor>> WriteBatch(uint64_t sequence,
                                                           absl::Span<const LogRecord> records);

  // Makes the identifiers durable and frees the write buffer. Called after the last write to the
  // segment.
  absl::Status FinishWriting();

  // Rewrites and syncs the last recovered batch and the identifiers. This data may not be on disk
  // yet, because recovery may have read it from the page cache.
  absl::Status RewriteTail(const SegmentScan& scan);

  // Reads a record's value. Returns DataLoss if verification fails, or the error of the read.
  absl::StatusOr<paxos::Value> ReadValue(const RecordDescriptor& record) const;

  // Verifies a few megabytes of both files, starting with the batch whose first record has the
  // index `ordinal`, and advances `ordinal`. Returns the number of bytes verified. Returns DataLoss
  // if a file is missing or corrupt, and otherwise the error of the call that has failed.
  absl::StatusOr<uint64_t> Verify(Env* env, uint64_t& ordinal) const;

  // Returns the highest slot of any record in this segment, including unreadable records.
  Slot highest_slot() const { return highest_slot_; }

 private:
  class BufferedReader;

  // Writes a batch at `end_offset_` without syncing it.
  absl::StatusOr<BatchHeader> WriteRecords(uint64_t sequence, absl::Span<const LogRecord> records);
  absl::StatusOr<BatchHeader> VerifyBatch(BufferedReader& records, BufferedReader& identifiers,
                                          uint64_t ordinal) const;
  void TrackRecord(const RecordDescriptor& record);

  const std::string dir_;
  const SegmentIdentity identity_;
  const uint64_t bytes_;
  const std::unique_ptr<File> records_file_;
  const std::unique_ptr<File> identifiers_file_;
  // Set by the first write. Holds null if direct I/O is unavailable.
  std::optional<std::unique_ptr<DirectWriter>> direct_writer_;
  uint64_t end_offset_ = kSegmentHeaderBytes;  // Offset of the next batch.
  std::atomic<uint64_t> num_records_ = 0;
  bool damaged_ = false;
  Slot highest_slot_;
};

// Returns the size of the identifier file for a segment whose record file has `segment_bytes`
// bytes.
constexpr uint64_t IdentifierFileBytes(uint64_t segment_bytes) {
  return segment_bytes / 8;
}

// Returns a human-readable description of a record.
std::string Describe(const RecordKey& key);

// Returns the size of the largest value that fits into a segment of this size.
uint64_t MaxValueBytes(uint64_t segment_bytes);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SEGMENT_H_
