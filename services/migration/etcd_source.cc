#include "services/migration/etcd_source.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>
#include <xxhash.h>

#include <cerrno>
#include <filesystem>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "services/backup/etcd_store.h"
#include "services/migration/etcd_wal.h"

namespace synod::migration {
namespace {

constexpr char kMemberBucket[] = "members";
constexpr char kConsistentIndexKey[] = "consistent_index";  // A big-endian u64.

constexpr char kSnapshotAdvice[] =
    "run 'etcdctl snapshot save etcd.db' against the running etcd, and repeat this command with "
    "etcd.db in place of the directory";

// A running etcd holds an exclusive lock on its database.
bool IsLockedByEtcd(const std::string& path) {
  const int file = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return false;
  const bool is_locked = flock(file, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
  close(file);
  return is_locked;
}

absl::StatusOr<backup::BoltFile> OpenDatabase(const std::string& path, backup::HashCheck check) {
  auto database = backup::OpenBackup(path, check, [](uint64_t) {});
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

absl::Status CheckDatabaseIsComplete(const backup::BoltFile& database,
                                     const EtcdSourceOptions& options) {
  uint64_t consistent_index = 0;
  absl::Status status =
      database.Walk(backup::kMetaBucket, [&](absl::string_view key, absl::string_view value) {
        if (key != kConsistentIndexKey) return absl::OkStatus();
        for (const char byte : value) {
          consistent_index = consistent_index << 8 | static_cast<uint8_t>(byte);
        }
        return absl::OkStatus();
      });
  if (!status.ok()) return status;
  const std::string wal_dir =
      options.wal_dir.empty() ? options.path + "/member/wal" : options.wal_dir;
  status = CheckWalApplied(wal_dir, consistent_index);
  if (absl::IsNotFound(status)) {
    return absl::NotFoundError(absl::StrCat(
        "no WAL in ", wal_dir, "; set --wal-dir to the value that etcd was started with"));
  }
  if (!absl::IsFailedPrecondition(status) && !absl::IsDataLoss(status)) return status;
  return absl::FailedPreconditionError(absl::StrCat(
      status.message(), "; to avoid losing writes, start etcd again, ", kSnapshotAdvice));
}

// One member may lag behind its cluster. That is detected only if all members are migrated and
// their fingerprints must match.
absl::Status CheckAllMembersAreMigrated(const backup::BoltFile& database, size_t new_member_count) {
  size_t member_count = 0;
  const absl::Status status =
      database.Walk(kMemberBucket, [&](absl::string_view, absl::string_view) {
        ++member_count;
        return absl::OkStatus();
      });
  if (!status.ok() || member_count <= new_member_count) return status;
  return absl::FailedPreconditionError(
      absl::StrCat("the etcd cluster has ", member_count, " members, but --initial-cluster lists ",
                   new_member_count,
                   ", and this member may lack the latest writes; list and migrate all "
                   "members, or ",
                   kSnapshotAdvice));
}

}  // namespace

absl::StatusOr<backup::BoltFile> OpenEtcdSource(const EtcdSourceOptions& options) {
  if (std::error_code error; !std::filesystem::is_directory(options.path, error)) {
    return OpenDatabase(options.path, backup::HashCheck::kRequired);
  }
  const std::string path = options.path + "/member/snap/db";
  if (IsLockedByEtcd(path)) {
    return absl::FailedPreconditionError(absl::StrCat("etcd is still running on ", options.path,
                                                      "; stop its clients, then stop it"));
  }
  auto database = OpenDatabase(path, backup::HashCheck::kSkipped);
  if (!database.ok()) return database;
  absl::Status status = CheckDatabaseIsComplete(*database, options);
  if (status.ok()) status = CheckAllMembersAreMigrated(*database, options.new_member_count);
  if (!status.ok()) return status;
  return database;
}

absl::StatusOr<uint64_t> Fingerprint(const backup::BoltFile& database) {
  uint64_t hash = 0;
  const auto add = [&](absl::string_view key, absl::string_view value) {
    hash = XXH3_64bits_withSeed(key.data(), key.size(), hash);
    hash = XXH3_64bits_withSeed(value.data(), value.size(), hash);
    return absl::OkStatus();
  };
  for (const char* bucket : {backup::kKeyBucket, backup::kLeaseBucket, backup::kAuthBucket,
                             backup::kRoleBucket, backup::kUserBucket}) {
    if (auto status = database.Walk(bucket, add); !status.ok()) return status;
  }
  // The compaction revision can determine the revision of the imported store.
  const absl::StatusOr<kv::Revision> compact_revision = backup::ReadCompactRevision(database);
  if (!compact_revision.ok()) return compact_revision.status();
  return XXH3_64bits_withSeed(&*compact_revision, sizeof(kv::Revision), hash);
}

}  // namespace synod::migration
