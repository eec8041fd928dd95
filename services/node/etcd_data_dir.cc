#include "services/node/etcd_data_dir.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/limits/request_size.h"
#include "common/net/initial_cluster.h"
#include "services/node/bootstrap.h"
#include "services/node/datadir/file_names.h"

namespace synod::node {
namespace {

bool HasEntry(const std::string& dir, const char* name) {
  return access(absl::StrCat(dir, "/", name).c_str(), F_OK) == 0;
}

// Tests for `member` itself, because only etcd's user may be able to list its contents.
bool IsEtcdDataDir(const std::string& dir) {
  return HasEntry(dir, datadir::kEtcdMemberDir);
}

// Returns the etcd directory for which --data-dir is the recommended destination, if there is one.
std::optional<std::string> MigrationSourceOf(const NodeOptions& options) {
  if (options.data_dir == DefaultDataDir(options.name)) return options.name + ".etcd";
  std::filesystem::path dir = std::filesystem::path(options.data_dir).lexically_normal();
  if (!dir.has_filename()) dir = dir.parent_path();  // Removes a trailing slash.
  if (dir.filename() != kMigrationSubdirectory) return std::nullopt;
  return dir.has_parent_path() ? dir.parent_path().string() : ".";
}

std::string FormatInitialCluster(const NodeOptions& options) {
  std::vector<std::string> members;
  for (const ClusterMember& member : options.initial_cluster) {
    for (const Url& url : member.peer_urls) {
      members.push_back(absl::StrCat(member.name, "=", url.ToString()));
    }
  }
  return absl::StrJoin(members, ",");
}

std::string MigrationCommand(const NodeOptions& options, const std::string& etcd_dir,
                             const std::string& new_dir) {
  std::vector<std::string> words = {"synodctl",
                                    "migrate",
                                    etcd_dir,
                                    "--data-dir=" + new_dir,
                                    "--name=" + options.name,
                                    "--initial-cluster=" + FormatInitialCluster(options)};
  if (!options.wal_dir.empty()) words.push_back("--wal-dir=" + options.wal_dir);
  if (options.initial_cluster_token != kDefaultClusterToken) {
    words.push_back("--initial-cluster-token=" + options.initial_cluster_token);
  }
  if (options.max_request_bytes != kDefaultMaxRequestBytes) {
    words.push_back(absl::StrCat("--max-request-bytes=", options.max_request_bytes));
  }
  if (options.quota_backend_bytes > 0) {
    words.push_back(absl::StrCat("--quota-backend-bytes=", options.quota_backend_bytes));
  }
  std::transform(words.begin(), words.end(), words.begin(), QuoteForShell);
  return absl::StrJoin(words, " ");
}

absl::Status CheckMigrationWasNotSkipped(const NodeOptions& options) {
  if (HasEntry(options.data_dir, datadir::kLogDir)) return absl::OkStatus();
  const std::optional<std::string> source = MigrationSourceOf(options);
  if (!source.has_value() || !IsEtcdDataDir(*source)) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      options.data_dir, " has no data, but ", *source,
      " is an etcd data directory; if the cluster already runs Synod or should start empty, move ",
      *source, "/member elsewhere; otherwise stop etcd, run this command, and start the node again",
      options.wal_dir.empty() ? "" : " without --wal-dir", ":\n  ",
      MigrationCommand(options, *source, options.data_dir)));
}

}  // namespace

absl::Status CheckNotEtcdDataDir(const NodeOptions& options) {
  if (!IsEtcdDataDir(options.data_dir)) return CheckMigrationWasNotSkipped(options);
  const std::string& etcd_dir = options.data_dir;
  const std::string new_dir = std::filesystem::path(etcd_dir) / kMigrationSubdirectory;
  std::string problem =
      absl::StrCat(etcd_dir, " is an etcd data directory, which Synod cannot open");
  if (HasEntry(new_dir, datadir::kLogDir)) {
    return absl::FailedPreconditionError(absl::StrCat(
        problem, "; it has already been migrated, so set --data-dir=", QuoteForShell(new_dir)));
  }
  if (HasEntry(etcd_dir, datadir::kLogDir)) {
    absl::StrAppend(&problem,
                    " (it also holds a Synod store without etcd's data; to keep that store "
                    "instead, move member/ elsewhere)");
  }
  return absl::FailedPreconditionError(
      absl::StrCat(problem, "; stop etcd, run this command, and start the node with --data-dir=",
                   QuoteForShell(new_dir), options.wal_dir.empty() ? "" : " and without --wal-dir",
                   ":\n  ", MigrationCommand(options, etcd_dir, new_dir)));
}

void SetRestoredMember(const NodeOptions& options, recovery::RestoreOptions& member) {
  member.name = options.name;
  member.data_dir = options.data_dir;
  member.initial_cluster = FormatInitialCluster(options);
  member.initial_advertise_peer_urls = absl::StrJoin(LocalPeerUrls(options), ",");
  member.initial_cluster_token = options.initial_cluster_token;
}

}  // namespace synod::node
