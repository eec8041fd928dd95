#include "services/node/recovery/new_cluster.h"

#include <functional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/file_names.h"
#include "services/node/recovery/compressed_spool.h"
#include "services/node/recovery/replacement.h"
#include "services/storage/durable_file.h"
#include "services/store/etcd_snapshot/backup_file.h"

namespace synod::recovery {
namespace {

constexpr char kRecoveredMarker[] = "recovered";

}  // namespace

absl::StatusOr<NewCluster> CreateNewCluster(std::unique_ptr<Survivor> survivor,
                                            const NewMember& member) {
  if (survivor->report().is_standby) {
    return absl::FailedPreconditionError(
        "this member belongs to a standby, and the new cluster would accept writes beside etcd; "
        "import a new snapshot of etcd, or if etcd is lost, restore from 'synodctl recover "
        "--snapshot'");
  }
  storage::Env* const env = storage::Env::Posix();
  ASSIGN_OR_RETURN(const auto work_dir, WorkDirectory::Create(member.data_dir));
  ASSIGN_OR_RETURN(auto file, env->CreateZeroed(work_dir->path() + "/snapshot", 0));
  CompressedSpool spool(std::move(file));
  RETURN_IF_ERROR(survivor->WriteSnapshot(std::bind_front(&CompressedSpool::Append, &spool)));
  const std::string token = survivor->report().cluster_token;
  const int64_t revision = survivor->report().revision;
  survivor.reset();  // Frees its disk space and closes the files that may be replaced.

  ASSIGN_OR_RETURN(
      const auto snapshot,
      etcd_snapshot::OpenBackup({std::bind_front(&CompressedSpool::ReadAt, &spool), spool.size()},
                                etcd_snapshot::HashCheck::kRequired));
  const std::string new_dir = work_dir->path() + "/new";
  const absl::Time now = SystemClock().Wall();
  const ClusterUuid uuid = ClusterUuid::GenerateRestored(now);
  const int64_t bump =
      member.bump_revision.value_or(DefaultFirstRevision(revision, now) - revision);
  // A unique token yields IDs that no old member knows, even after repeated recoveries. The
  // data then needs no fingerprint.
  RETURN_IF_ERROR(RestoreDataDir(snapshot, {.name = member.name,
                                            .data_dir = new_dir,
                                            .initial_advertise_peer_urls = member.peer_urls,
                                            .initial_cluster_token = uuid.ToString(),
                                            .bump_revision = bump,
                                            .fingerprint = 0,
                                            .cluster_uuid = uuid})
                      .status());
  RETURN_IF_ERROR(datadir::WriteClusterUuid(env, new_dir, uuid));
  RETURN_IF_ERROR(storage::WriteDurably(env, datadir::LogDirOf(new_dir), kRecoveredMarker, ""));
  if (!token.empty()) RETURN_IF_ERROR(datadir::WriteClusterToken(env, member.data_dir, token));
  RETURN_IF_ERROR(ReplaceDataDir(env, new_dir, member.data_dir));
  return NewCluster{uuid, revision + bump};
}

std::string RecoveredMarkerPath(const std::string& data_dir) {
  return absl::StrCat(data_dir, "/log/", kRecoveredMarker);
}

}  // namespace synod::recovery
