#include "services/node/disk/etcd_data_dir.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "common/limits/request_size.h"
#include "common/net/initial_cluster.h"

namespace synod::node {
namespace {

bool HasEntry(const std::string& dir, const char* name) {
  return access(absl::StrCat(dir, "/", name).c_str(), F_OK) == 0;
}

// Tests for `member` itself, because only etcd's user may be able to list its contents.
bool IsEtcdDataDir(const std::string& dir) {
  return HasEntry(dir, "member");
}

std::string ShellWord(const std::string& text) {
  const bool is_plain = std::all_of(text.begin(), text.end(), [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || absl::StrContains("/:=,._-", c);
  });
  return is_plain ? text : absl::StrCat("'", absl::StrReplaceAll(text, {{"'", "'\\''"}}), "'");
}

std::string MigrationCommand(const MigrationFlags& flags, const std::string& etcd_dir,
                             const std::string& new_dir) {
  std::vector<std::string> members;
  for (const ClusterMember& member : flags.initial_cluster) {
    for (const Url& url : member.peer_urls) {
      members.push_back(absl::StrCat(member.name, "=", url.ToString()));
    }
  }
  std::vector<std::string> words = {"synodctl",
                                    "migrate",
                                    etcd_dir,
                                    "--data-dir=" + new_dir,
                                    "--name=" + flags.name,
                                    "--initial-cluster=" + absl::StrJoin(members, ",")};
  if (!flags.wal_dir.empty()) words.push_back("--wal-dir=" + flags.wal_dir);
  if (flags.initial_cluster_token != kDefaultClusterToken) {
    words.push_back("--initial-cluster-token=" + flags.initial_cluster_token);
  }
  if (flags.max_request_bytes != kDefaultMaxRequestBytes) {
    words.push_back(absl::StrCat("--max-request-bytes=", flags.max_request_bytes));
  }
  if (flags.quota_backend_bytes > 0) {
    words.push_back(absl::StrCat("--quota-backend-bytes=", flags.quota_backend_bytes));
  }
  std::transform(words.begin(), words.end(), words.begin(), ShellWord);
  return absl::StrJoin(words, " ");
}

}  // namespace

absl::Status CheckNotEtcdDataDir(const MigrationFlags& flags) {
  std::string etcd_dir = flags.data_dir;
  // A subdirectory is on the same volume even if etcd's directory is a mount point.
  std::string new_dir = std::filesystem::path(etcd_dir) / "synod";
  if (flags.data_dir == DefaultDataDir(flags.name) && !IsEtcdDataDir(flags.data_dir) &&
      !HasEntry(flags.data_dir, "log")) {
    etcd_dir = flags.name + ".etcd";
    new_dir = flags.data_dir;
  }
  if (!IsEtcdDataDir(etcd_dir)) return absl::OkStatus();
  const std::string problem =
      absl::StrCat(etcd_dir, " is an etcd data directory, which Synod cannot open");
  if (HasEntry(new_dir, "log")) {
    return absl::FailedPreconditionError(
        absl::StrCat(problem, "; it has already been migrated, so set --data-dir=", new_dir));
  }
  return absl::FailedPreconditionError(absl::StrCat(
      problem,
      HasEntry(etcd_dir, "log") ? " (it also holds a Synod store without etcd's data; to keep that "
                                  "store instead, move member/ elsewhere)"
                                : "",
      "; stop etcd, run this command, and start the node with --data-dir=", new_dir,
      flags.wal_dir.empty() ? "" : " and without --wal-dir", ":\n  ",
      MigrationCommand(flags, etcd_dir, new_dir)));
}

}  // namespace synod::node
