#include "services/node/migration/etcd_source.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <system_error>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "etcd/maintenance.pb.h"
#include "etcd/stored_wal.pb.h"
#include "services/storage/env.h"
#include "services/store/etcd_snapshot/etcd_store.h"

namespace synod::migration {
namespace {

// Finds writes that are in etcd's write-ahead log (WAL) but may be missing from its database.
//
// etcd acknowledges a write once it is in the WAL, and commits its database file only periodically.
// The database records the index of the last WAL entry that it contains (the consistent index).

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

  // Returns NotFound if `wal_dir` contains no WAL file, and DataLoss if a record is torn or
  // malformed, so that later entries cannot be checked.
  absl::Status Scan(const std::string& wal_dir) {
    ASSIGN_OR_RETURN(auto names, storage::Env::Posix()->List(wal_dir));
    std::erase_if(names, [](const std::string& name) { return !absl::EndsWith(name, ".wal"); });
    if (names.empty()) return absl::NotFoundError(absl::StrCat("no WAL file in ", wal_dir));
    for (const std::string& name : names)
      RETURN_IF_ERROR(ScanFile(absl::StrCat(wal_dir, "/", name)));
    return absl::OkStatus();
  }

  uint64_t unapplied_records() const { return unapplied_records_; }
  // A restore logs one membership change for each member, and a snapshot at the last of them. Every
  // leader of etcd appends another kind of entry.
  uint64_t restored_members() const {
    return !has_other_entry_ && snapshot_index_ == membership_changes_ ? membership_changes_ : 0;
  }

 private:
  // Each record follows a little-endian u64 that holds its length in the lower 56 bits, and the
  // length of its padding in the next 3 bits. Files are preallocated with zeros.
  absl::Status ScanFile(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) return absl::ErrnoToStatus(errno, absl::StrCat("cannot open ", path));
    const auto failure = [&] {
      if (file.bad())
        return absl::UnknownError(absl::StrCat("cannot read ", path, ": ", std::strerror(errno)));
      return absl::DataLossError(absl::StrCat(path, " has a torn or corrupt record"));
    };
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
        return failure();
      }
    }
    return file.eof() && file.gcount() == 0 ? absl::OkStatus() : failure();
  }

  // Returns false if the record is malformed.
  bool AddRecord(const walpb::Record& record) {
    if (record.type() == walpb::Record::ENTRY) {
      walpb::Entry entry;
      if (!entry.ParseFromString(record.data())) return false;
      if (entry.index() > consistent_index_ && MayChangeData(entry)) ++unapplied_records_;
      has_other_entry_ |= entry.type() == 0;
      membership_changes_ += entry.type() != 0;
    } else if (record.type() == walpb::Record::SNAPSHOT) {
      // The member may have received a snapshot from its leader without installing it.
      walpb::Snapshot snapshot;
      if (!snapshot.ParseFromString(record.data())) return false;
      if (snapshot.index() > consistent_index_) ++unapplied_records_;
      snapshot_index_ = snapshot.index();
    }
    return record.type() != walpb::Record::UNSPECIFIED;
  }

  const uint64_t consistent_index_;
  uint64_t unapplied_records_ = 0;
  uint64_t membership_changes_ = 0;
  uint64_t snapshot_index_ = 0;
  bool has_other_entry_ = false;
};

// Returns OK if no entry above `consistent_index` can change keys, leases, users or roles. The
// check is conservative: an entry counts even if it was never committed or would have failed.
// Otherwise returns FailedPrecondition, or the error of WalScanner::Scan().
absl::Status CheckWalApplied(const std::string& wal_dir, uint64_t consistent_index) {
  WalScanner scanner(consistent_index);
  RETURN_IF_ERROR(scanner.Scan(wal_dir));
  if (scanner.unapplied_records() == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat("etcd's WAL has ", scanner.unapplied_records(),
                                                    " write(s) that its database may lack"));
}

constexpr char kAlarmBucket[] = "alarm";     // Each key is an AlarmMember message.
constexpr char kMemberBucket[] = "members";  // Maps a hexadecimal member ID to a JSON object.
constexpr char kConsistentIndexKey[] = "consistent_index";  // A big-endian u64.

// A running etcd holds an exclusive lock on its database.
bool IsLockedByEtcd(const std::string& path) {
  const int file = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return false;
  const bool is_locked = flock(file, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  close(file);
  return is_locked;
}

absl::StatusOr<etcd_snapshot::BoltFile> OpenDatabase(const std::string& path,
                                                     etcd_snapshot::HashCheck check) {
  auto database = etcd_snapshot::OpenBackup(path, check, [](uint64_t) {});
  if (database.ok()) return database;
  if (absl::IsFailedPrecondition(database.status())) {
    return absl::FailedPreconditionError(absl::StrCat(
        path,
        " is a truncated snapshot or a bare database file; specify a complete snapshot or "
        "etcd's data directory"));
  }
  return absl::Status(database.status().code(),
                      absl::StrCat(path, ": ", database.status().message()));
}

absl::Status CheckDatabaseIsComplete(const etcd_snapshot::BoltFile& database,
                                     const EtcdSourceOptions& options) {
  uint64_t consistent_index = 0;
  RETURN_IF_ERROR(database.Walk(
      etcd_snapshot::kMetaBucket, [&](absl::string_view key, absl::string_view value) {
        if (key != kConsistentIndexKey) return absl::OkStatus();
        for (const char byte : value) {
          consistent_index = consistent_index << 8 | static_cast<uint8_t>(byte);
        }
        return absl::OkStatus();
      }));
  const std::string wal_dir =
      options.wal_dir.empty() ? options.path + "/member/wal" : options.wal_dir;
  absl::Status status = CheckWalApplied(wal_dir, consistent_index);
  if (absl::IsNotFound(status)) {
    return absl::NotFoundError(absl::StrCat(
        "no WAL in ", wal_dir, "; set --wal-dir to the value that etcd was started with"));
  }
  if (!absl::IsFailedPrecondition(status) && !absl::IsDataLoss(status)) return status;
  return absl::FailedPreconditionError(absl::StrCat(
      status.message(),
      "; to avoid losing writes, start etcd again, run 'etcdctl snapshot save etcd.db' once, and "
      "repeat this command on every member with that file in place of the directory"));
}

// Formats a record of the member bucket as part of --initial-cluster. The ID replaces the name of a
// member that has never started.
std::string FormatEtcdMember(absl::string_view id, absl::string_view record) {
  auto member = nlohmann::json::parse(record, nullptr, /*allow_exceptions=*/false);
  if (!member.is_object()) member = nlohmann::json::object();
  const std::string name =
      member["name"].is_string() ? member["name"].get<std::string>() : std::string(id);
  std::vector<std::string> entries;
  for (const nlohmann::json& url : member["peerURLs"]) {
    if (url.is_string()) entries.push_back(absl::StrCat(name, "=", url.get<std::string>()));
  }
  if (entries.empty()) entries.push_back(name + "=PEER_URL");
  return absl::CHexEscape(absl::StrJoin(entries, ","));
}

// etcd ignores --initial-cluster after a member's first start, so the flag is often outdated.
// Members that were migrated with partial lists could form several independent clusters. Also, a
// directory that lags behind its cluster is detected only if all fingerprints must match.
absl::Status CheckAllMembersAreMigrated(const etcd_snapshot::BoltFile& database,
                                        const EtcdSourceOptions& options) {
  if (!options.new_member_count.has_value()) return absl::OkStatus();
  std::vector<std::string> members;
  const absl::Status status =
      database.Walk(kMemberBucket, [&](absl::string_view id, absl::string_view record) {
        members.push_back(FormatEtcdMember(id, record));
        return absl::OkStatus();
      });
  if (!status.ok() || members.size() <= *options.new_member_count) return status;
  std::sort(members.begin(), members.end());
  return absl::FailedPreconditionError(absl::StrCat(
      "the etcd cluster has ", members.size(), " members, but --initial-cluster lists ",
      *options.new_member_count,
      ", which could split the cluster; to shrink it on purpose, migrate a snapshot with "
      "--allow-fewer-members; otherwise migrate and start every member with --initial-cluster=",
      absl::StrJoin(members, ",")));
}

absl::StatusOr<etcd_snapshot::BoltFile> OpenSnapshotFile(const EtcdSourceOptions& options) {
  auto database = OpenDatabase(options.path, etcd_snapshot::HashCheck::kRequired);
  if (!database.ok() || options.allow_fewer_members) return database;
  RETURN_IF_ERROR(CheckAllMembersAreMigrated(*database, options));
  return database;
}

}  // namespace

absl::StatusOr<etcd_snapshot::BoltFile> OpenEtcdSource(const EtcdSourceOptions& options) {
  if (std::error_code error; !std::filesystem::is_directory(options.path, error)) {
    return OpenSnapshotFile(options);
  }
  const std::string path = options.path + "/member/snap/db";
  if (IsLockedByEtcd(path)) {
    return absl::FailedPreconditionError(absl::StrCat("etcd is still running on ", options.path,
                                                      "; stop its clients, then stop it"));
  }
  ASSIGN_OR_RETURN(auto database, OpenDatabase(path, etcd_snapshot::HashCheck::kSkipped));
  RETURN_IF_ERROR(CheckDatabaseIsComplete(database, options));
  RETURN_IF_ERROR(CheckAllMembersAreMigrated(database, options));
  return database;
}

absl::StatusOr<size_t> CountRestoredMembers(const std::string& data_dir) {
  WalScanner scanner(/*consistent_index=*/0);
  RETURN_IF_ERROR(scanner.Scan(data_dir + "/member/wal"));
  return scanner.restored_members();
}

absl::StatusOr<std::vector<NodeId>> CorruptMembers(const etcd_snapshot::BoltFile& database) {
  std::vector<NodeId> members;
  RETURN_IF_ERROR(database.Walk(kAlarmBucket, [&](absl::string_view key, absl::string_view) {
    etcdserverpb::AlarmMember alarm;
    if (!alarm.ParseFromString(std::string(key))) {
      return absl::DataLossError("corrupt snapshot: invalid alarm record");
    }
    if (alarm.alarm() == etcdserverpb::CORRUPT) members.emplace_back(alarm.memberid());
    return absl::OkStatus();
  }));
  return members;
}

absl::StatusOr<uint64_t> Fingerprint(const etcd_snapshot::BoltFile& database) {
  uint64_t hash = 0;
  const auto add = [&](absl::string_view key, absl::string_view value) {
    hash = XXH3_64bits_withSeed(key.data(), key.size(), hash);
    hash = XXH3_64bits_withSeed(value.data(), value.size(), hash);
    return absl::OkStatus();
  };
  for (const char* bucket :
       {etcd_snapshot::kKeyBucket, etcd_snapshot::kLeaseBucket, etcd_snapshot::kAuthBucket,
        etcd_snapshot::kRoleBucket, etcd_snapshot::kUserBucket}) {
    RETURN_IF_ERROR(database.Walk(bucket, add));
  }
  // The compaction revision can determine the revision of the imported store.
  ASSIGN_OR_RETURN(const kv::Revision compact_revision,
                   etcd_snapshot::ReadCompactRevision(database));
  return XXH3_64bits_withSeed(&compact_revision, sizeof(kv::Revision), hash);
}

}  // namespace synod::migration
