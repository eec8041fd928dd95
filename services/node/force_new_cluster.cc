#include "services/node/force_new_cluster.h"

#include <algorithm>
#include <filesystem>
#include <future>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "common/net/liveness.h"
#include "services/node/bootstrap.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/node/recovery/new_cluster.h"
#include "services/node/recovery/replacement.h"
#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::node {
namespace {

absl::StatusOr<bool> HasRecoveredMarker(const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto type, datadir::FileTypeOf(recovery::RecoveredMarkerPath(data_dir)));
  return type != std::filesystem::file_type::not_found;
}

// A running voter may be part of a quorum, or may have recovered a cluster of its own. In both
// cases, a recovery would split the cluster. A lost machine looks like one beyond a partition, so
// only the operator can vouch for it.
absl::Status CheckOtherVotersStopped(const recovery::Report& report, Logger& logger) {
  std::vector<std::pair<std::string, std::future<Liveness>>> probes;
  for (const cluster::Member& voter : report.other_voters) {
    for (const Url& url : cluster::ParsePeerUrls(voter.peer_urls)) {
      probes.emplace_back(absl::StrCat(voter.name, " at ", url.ToString()),
                          ProbeLiveness(url.address));
    }
  }
  for (auto& [voter, probe] : probes) {
    const Liveness liveness = probe.get();
    if (liveness == Liveness::kRunning) {
      return absl::FailedPreconditionError(
          absl::StrCat("member ", voter, " is still running; remove the flag, or stop all other ",
                       "members if the cluster has permanently lost its quorum"));
    }
    if (liveness == Liveness::kStopped) continue;
    logger.Warn("cannot tell whether a member has stopped; if it is running, the cluster splits")
        .With("member", voter)
        .AsTransition();
  }
  return absl::OkStatus();
}

absl::Status ForceNewCluster(const NodeOptions& options,
                             const std::function<bool()>& stop_requested, Logger* logger) {
  const std::string& dir = options.data_dir;
  RETURN_IF_ERROR(datadir::CheckNotDuplicateCluster(storage::Env::Posix(), dir));
  RETURN_IF_ERROR(datadir::CheckNotRemoved(storage::Env::Posix(), dir));
  RETURN_IF_ERROR(recovery::CheckReplaceable(dir));
  logger->Info("recovering a new cluster from the data directory");
  ASSIGN_OR_RETURN(auto survivor,
                   recovery::Survivor::Open({.data_dir = dir,
                                             .work_parent_dir = dir,
                                             .stop_requested = stop_requested,
                                             .skip_damaged_values = options.skip_damaged_values}));
  const recovery::Report report = survivor->report();
  if (!report.shard.empty()) {
    return absl::FailedPreconditionError(
        absl::StrCat("this member belongs to shard ", report.shard, ", which cannot be recovered ",
                     "alone; remove the flag, stop all shards, and run `synodctl recover` with ",
                     "one data directory of each shard"));
  }
  RETURN_IF_ERROR(CheckOtherVotersStopped(report, *logger));
  for (const std::string& line : recovery::FormatSummary(report)) logger->Info(line);
  for (const std::string& line : recovery::FormatWarnings(report)) {
    logger->Warn(line).AsTransition();
  }
  ASSIGN_OR_RETURN(
      const recovery::NewCluster created,
      recovery::CreateNewCluster(std::move(survivor),
                                 {dir, options.name, absl::StrJoin(LocalPeerUrls(options), ",")}));
  logger->Warn("created a new one-member cluster; remove --force-new-cluster")
      .With("cluster_uuid", created.uuid.ToString())
      .With("revision", created.revision)
      .With("old_data", absl::StrCat(dir, "/", datadir::kPreRecoveryDir));
  return absl::OkStatus();
}

absl::Status RecoverIfNeeded(const NodeOptions& options,
                             const std::function<bool()>& stop_requested, Logger* logger) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& dir = options.data_dir;
  ASSIGN_OR_RETURN(const bool is_unfinished, recovery::HasUnfinishedReplacement(dir));
  ASSIGN_OR_RETURN(const bool has_marker, HasRecoveredMarker(dir));
  if (!options.force_new_cluster && !is_unfinished && !has_marker) return absl::OkStatus();

  ASSIGN_OR_RETURN(const datadir::DataDirLock lock, datadir::DataDirLock::Acquire(dir));
  ASSIGN_OR_RETURN(const bool is_being_replaced, recovery::IsBeingReplaced(dir));
  if (is_being_replaced) logger->Warn("completing an interrupted recovery");
  RETURN_IF_ERROR(recovery::FinishReplacement(env, dir));
  ASSIGN_OR_RETURN(const bool is_recovered, HasRecoveredMarker(dir));
  if (!is_recovered) {
    return options.force_new_cluster ? ForceNewCluster(options, stop_requested, logger)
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

absl::Status RecoverDataDirIfForced(const NodeOptions& options,
                                    const std::function<bool()>& stop_requested, Logger* logger) {
  const absl::Status status = RecoverIfNeeded(options, stop_requested, logger);
  const char* const flag = options.force_new_cluster ? "--force-new-cluster: " : "--data-dir ";
  return WithMessage(status, absl::StrCat(flag, status.message()));
}

}  // namespace synod::node
