#include "services/migration/etcd_wal.h"

#include <cerrno>
#include <fstream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "etcd/stored_wal.pb.h"
#include "services/storage/env.h"

namespace synod::migration {
namespace {

// Larger records are treated as malformed. etcd's requests are limited to 1.5 MiB by default.
constexpr uint64_t kMaxWalRecordBytes = 256 << 20;

bool MayChangeData(const walpb::Entry& entry) {
  if (entry.type() != 0) return false;
  walpb::Request request;
  if (!request.ParseFromString(entry.data())) return true;
  return request.has_header() &&
         request.harmless_operation_case() == walpb::Request::HARMLESS_OPERATION_NOT_SET;
}

// Tracks the records above the consistent index.
class WalScanner {
 public:
  explicit WalScanner(uint64_t consistent_index) : consistent_index_(consistent_index) {}

  // Each record follows a little-endian u64 that holds its length in the lower 56 bits, and the
  // length of its padding in the next 3 bits. Files are preallocated with zeros.
  absl::Status ScanFile(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) return absl::ErrnoToStatus(errno, absl::StrCat("cannot open ", path));
    const absl::Status malformed =
        absl::DataLossError(absl::StrCat(path, " has a torn or corrupt record"));
    std::string bytes;
    const auto read = [&](uint64_t size) {
      bytes.resize(size);
      return !file.read(bytes.data(), static_cast<std::streamsize>(size)).fail();
    };
    while (read(sizeof(uint64_t))) {
      const auto frame = ByteReader(bytes).ReadFixed<uint64_t>();
      if (frame == 0) return absl::OkStatus();
      const uint64_t length = frame & ((uint64_t{1} << 56) - 1);
      walpb::Record record;
      if (length > kMaxWalRecordBytes || !read(length) || !record.ParseFromString(bytes) ||
          !AddRecord(record) || !read(frame >> 56 & 7)) {
        return malformed;
      }
    }
    return file.eof() && file.gcount() == 0 ? absl::OkStatus() : malformed;
  }

  uint64_t unapplied_records() const { return unapplied_records_; }

 private:
  // Returns false if the record is malformed.
  bool AddRecord(const walpb::Record& record) {
    if (record.type() == walpb::Record::ENTRY) {
      walpb::Entry entry;
      if (!entry.ParseFromString(record.data())) return false;
      if (entry.index() > consistent_index_ && MayChangeData(entry)) ++unapplied_records_;
    } else if (record.type() == walpb::Record::SNAPSHOT) {
      // The member may have received a snapshot from its leader without installing it.
      walpb::Snapshot snapshot;
      if (!snapshot.ParseFromString(record.data())) return false;
      if (snapshot.index() > consistent_index_) ++unapplied_records_;
    }
    return record.type() != walpb::Record::UNSPECIFIED;
  }

  const uint64_t consistent_index_;
  uint64_t unapplied_records_ = 0;
};

}  // namespace

absl::Status CheckWalApplied(const std::string& wal_dir, uint64_t consistent_index) {
  ASSIGN_OR_RETURN(auto names, storage::Env::Posix()->List(wal_dir));
  std::erase_if(names, [](const std::string& name) { return !absl::EndsWith(name, ".wal"); });
  if (names.empty()) return absl::NotFoundError(absl::StrCat("no WAL file in ", wal_dir));
  WalScanner scanner(consistent_index);
  for (const std::string& name : names) {
    RETURN_IF_ERROR(scanner.ScanFile(absl::StrCat(wal_dir, "/", name)));
  }
  if (scanner.unapplied_records() == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat("etcd's WAL has ", scanner.unapplied_records(),
                                                    " write(s) that its database may lack"));
}

}  // namespace synod::migration
