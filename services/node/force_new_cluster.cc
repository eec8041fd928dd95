#include "services/node/force_new_cluster.h"

#include <sys/stat.h>
#include <unistd.h>

#include <future>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/process/directory_lock.h"
#include "services/cluster/membership/member_attributes.h"
#include "services/node/disk/cluster_files.h"
#include "services/recovery/new_cluster.h"
#include "services/recovery/replacement.h"

namespace synod::node {
namespace {

bool HasRecoveredMarker(const std::string& data_dir) {
  return access(recovery::RecoveredMarkerPath(data_dir).c_str(), F_OK) == 0;
}

// The new log is moved into place with a rename, which cannot replace a mount point and would
// silently undo a symbolic link to another disk.
absl::Status CheckLogIsReplaceable(const std::string& data_dir) {
  const std::string log_dir = data_dir + "/log";
  struct stat root {};
  struct stat log {};
  if (stat(data_dir.c_str(), &root) != 0 || lstat(log_dir.c_str(), &log) != 0 ||
      (!S_ISLNK(log.st_mode) && log.st_dev == root.st_dev)) {
    return absl::OkStatus();  // Survivor::Open() reports a missing log.
  }
  return absl::FailedPreconditionError(absl::StrCat(
      log_dir, " is a mount point or a symbolic link; use `synodctl recover` instead"));
}

// A running voter may be part of a quorum, in which case a recovery would split the cluster.
absl::Status CheckOtherVotersStopped(const recovery::Report& report,
                                     const JoinCallbacks& callbacks) {
  std::vector<std::pair<std::string, std::future<absl::StatusOr<cluster::JoinResult>>>> calls;
  for (const cluster::Member& voter : report.other_voters) {
    for (const Url& url : cluster::ParsePeerUrls(voter.peer_urls)) {
      calls.emplace_back(
          absl::StrCat(voter.name, " at ", url.ToString()),
          std::async(std::launch::async, callbacks.request_join, url, voter.peer_urls));
    }
  }
  for (auto& [voter, call] : calls) {
    if (const auto result = call.get(); result.ok() && result->cluster == report.cluster) {
      return absl::FailedPreconditionError(absl::StrCat(
          "member ", voter, " is still running; remove the flag, or stop all other members if ",
          "the cluster has permanently lost its quorum"));
    }
  }
  return absl::OkStatus();
}

absl::Status ForceNewCluster(const NodeOptions& options, const JoinCallbacks& callbacks,
                             Logger* logger) {
  const std::string& dir = options.data_dir;
  absl::Status status = CheckNotDuplicateCluster(storage::Env::Posix(), dir);
  if (status.ok()) status = CheckNotRemoved(storage::Env::Posix(), dir);
  if (status.ok()) status = CheckLogIsReplaceable(dir);
  if (!status.ok()) return status;
  logger->Info("recovering a new cluster from the data directory");
  auto survivor = recovery::Survivor::Open(
      {.data_dir = dir, .work_parent_dir = dir, .stop_requested = callbacks.stop_requested});
  if (!survivor.ok()) return survivor.status();
  const recovery::Report report = (*survivor)->report();
  if (status = CheckOtherVotersStopped(report, callbacks); !status.ok()) return status;
  for (const std::string& line : recovery::FormatSummary(report)) logger->Info(line);
  for (const std::string& line : recovery::FormatWarnings(report)) logger->Warn(line);
  const auto uuid = recovery::CreateNewCluster(
      *std::move(survivor), {dir, options.name, absl::StrJoin(LocalPeerUrls(options), ",")});
  if (!uuid.ok()) return uuid.status();
  logger->Warn("created a new one-member cluster; remove --force-new-cluster")
      .With("cluster_uuid", uuid->ToString())
      .With("revision", report.last.revision + recovery::kDefaultRevisionBump);
  return absl::OkStatus();
}

absl::Status LockAndRecover(const NodeOptions& options, const JoinCallbacks& callbacks,
                            Logger* logger) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& dir = options.data_dir;
  const auto lock = DirectoryLock::Acquire(dir);
  if (!lock.ok()) return lock.status();
  if (recovery::IsBeingReplaced(dir)) logger->Warn("completing an interrupted recovery");
  if (auto status = recovery::FinishReplacement(env, dir); !status.ok()) return status;
  if (!HasRecoveredMarker(dir)) {
    return options.force_new_cluster ? ForceNewCluster(options, callbacks, logger)
                                     : absl::OkStatus();
  }
  const std::string marker = recovery::RecoveredMarkerPath(dir);
  if (!options.force_new_cluster) return env->Remove(marker);
  logger
      ->Warn(
          "ignoring --force-new-cluster because the data directory was already recovered; remove "
          "the flag, or delete the marker file to recover again")
      .With("marker", marker);
  return absl::OkStatus();
}

}  // namespace

absl::Status RecoverDataDirIfForced(const NodeOptions& options, const JoinCallbacks& callbacks,
                                    Logger* logger) {
  if (!options.force_new_cluster && !HasRecoveredMarker(options.data_dir) &&
      !recovery::HasUnfinishedReplacement(options.data_dir)) {
    return absl::OkStatus();
  }
  const absl::Status status = LockAndRecover(options, callbacks, logger);
  const char* const flag = options.force_new_cluster ? "--force-new-cluster: " : "--data-dir ";
  return {status.code(), absl::StrCat(flag, status.message())};
}

}  // namespace synod::node
