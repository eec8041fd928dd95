// Puts records in the order of their keys, however many they are, in bounded memory: what does not
// fit is sorted in pieces, which lie in a file until they are merged.
//
// The file has no name: it goes with this object, and with the process if that dies. It is written
// only while its disk keeps a reserve free, so that nothing else runs out of space because of it.
//
// Thread-safety: none.
#ifndef SYNOD_SERVICES_BACKUP_SORTED_RECORDS_H_
#define SYNOD_SERVICES_BACKUP_SORTED_RECORDS_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::backup {

class SortedRecords {
 public:
  struct Options {
    std::string dir;  // where the file is made; must exist
    uint64_t reserve_bytes = 0;
    size_t memory_bytes = 16 << 20;  // about so many, while records come and while they are read
  };

  explicit SortedRecords(Options options) : options_(std::move(options)) {}
  ~SortedRecords();
  SortedRecords(const SortedRecords&) = delete;
  SortedRecords& operator=(const SortedRecords&) = delete;

  // Keys are distinct. ResourceExhausted when the disk is too full.
  absl::Status Add(absl::string_view key, absl::string_view value);

  // After the last Add.
  absl::Status Seal() { return buffer_.empty() ? absl::OkStatus() : SpillRun(); }

  // Reads all of them in order; any number of times, one after the other or at once. The records
  // outlive the reader.
  class Reader {
   public:
    explicit Reader(const SortedRecords& records);
    ~Reader();

    // False behind the last one.
    absl::StatusOr<bool> Next();
    absl::string_view key() const;    // until the next Next
    absl::string_view value() const;  // ditto

   private:
    class RunReader;
    std::vector<std::unique_ptr<RunReader>> waiting_;  // for their next record to be read
    std::vector<std::unique_ptr<RunReader>> merging_;  // a heap: the one with the lowest key first
  };

 private:
  struct BufferedRecord {
    size_t offset;  // in buffer_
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
  std::string buffer_;                    // records, as they came
  std::vector<BufferedRecord> buffered_;  // theirs
  int file_ = -1;
  uint64_t written_ = 0;
  std::vector<Range> runs_;  // of the file, each in order
};

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_SORTED_RECORDS_H_
