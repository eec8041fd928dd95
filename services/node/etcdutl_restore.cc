#include "services/node/etcdutl_restore.h"

#include <filesystem>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/node/etcd_data_dir.h"
#include "services/node/migration/data_limits.h"
#include "services/node/migration/etcd_source.h"
#include "services/node/recovery/replacement.h"
#include "services/node/recovery/restore.h"

namespace synod::node {
namespace {

// `synodctl migrate` has the details, and the flags that override these checks.
absl::Status CheckRestoredData(const etcd_snapshot::BoltFile& database,
                               const NodeOptions& options) {
  const auto reject = [&](absl::string_view problem) {
    return absl::FailedPreconditionError(
        absl::StrCat(problem, "; ", CheckNotEtcdDataDir(options).message()));
  };
  ASSIGN_OR_RETURN(const auto corrupt_members, migration::CorruptMembers(database));
  if (!corrupt_members.empty()) return reject("etcd had a CORRUPT alarm");
  // Data that a cluster of Synod has held can always be restored.
  ASSIGN_OR_RETURN(const std::string origin, etcd_snapshot::ReadClusterUuid(database));
  if (!origin.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const migration::LimitReport report,
      migration::CheckDataLimits(
          database, {options.max_request_bytes, options.quota_backend_bytes, options.data_dir}));
  return report.violations.empty() ? absl::OkStatus() : reject("the data exceeds Synod's limits");
}

absl::Status ImportInPlace(const NodeOptions& options, Logger& logger) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& dir = options.data_dir;
  ASSIGN_OR_RETURN(const datadir::DataDirLock lock, datadir::DataDirLock::Acquire(dir));
  RETURN_IF_ERROR(recovery::FinishReplacement(env, dir));
  ASSIGN_OR_RETURN(const auto log_type, datadir::FileTypeOf(datadir::LogDirOf(dir)));
  if (log_type != std::filesystem::file_type::not_found) return absl::OkStatus();

  // etcd would ignore the flag. Members with partial lists would form several clusters here.
  ASSIGN_OR_RETURN(const size_t member_count, migration::CountRestoredMembers(dir));
  if (member_count != options.initial_cluster.size()) {
    return absl::FailedPreconditionError(absl::StrCat(
        "it is for ", member_count, " member(s), but --initial-cluster lists ",
        options.initial_cluster.size(), "; give the node and etcdutl the same --initial-cluster"));
  }
  logger.Info("importing the snapshot that etcdutl restored");
  ASSIGN_OR_RETURN(const auto database,
                   migration::OpenEtcdSource({.path = dir, .wal_dir = "", .new_member_count = {}}));
  RETURN_IF_ERROR(CheckRestoredData(database, options));
  ASSIGN_OR_RETURN(const auto work_dir, recovery::WorkDirectory::Create(dir));
  recovery::RestoreOptions member;
  SetRestoredMember(options, member);
  member.data_dir = work_dir->path() + "/new";
  ASSIGN_OR_RETURN(member.fingerprint, migration::Fingerprint(database));
  RETURN_IF_ERROR(recovery::RestoreDataDir(database, member).status());
  RETURN_IF_ERROR(recovery::ReplaceDataDir(env, member.data_dir, dir));
  logger.Info("imported the snapshot")
      .With("old_data", absl::StrCat(dir, "/", datadir::kPreRecoveryDir));
  return absl::OkStatus();
}

}  // namespace

bool HoldsEtcdutlRestore(const NodeOptions& options) {
  const auto has_no_store = [](const std::string& dir) {
    using std::filesystem::file_type;
    return datadir::FileTypeOf(datadir::LogDirOf(dir)).value_or(file_type::none) ==
           file_type::not_found;
  };
  return options.wal_dir.empty() && has_no_store(options.data_dir) &&
         has_no_store(absl::StrCat(options.data_dir, "/", kMigrationSubdirectory)) &&
         migration::CountRestoredMembers(options.data_dir).value_or(0) > 0;
}

absl::Status ImportEtcdutlRestore(const NodeOptions& options, Logger& logger) {
  const absl::Status status = ImportInPlace(options, logger);
  return WithMessage(status, absl::StrCat("cannot import the snapshot that etcdutl restored into ",
                                          options.data_dir, ": ", status.message()));
}

}  // namespace synod::node
