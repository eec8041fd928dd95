// Keeps a node from serving an empty store in place of an etcd member's data. Synod cannot open
// etcd's files, and it derives the same cluster ID from the same flags, so clients would not
// notice.
//
// Thread safety: keeps no shared state.
#ifndef SYNOD_SERVICES_DATADIR_ETCD_DATA_DIR_H_
#define SYNOD_SERVICES_DATADIR_ETCD_DATA_DIR_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/net/url.h"

namespace synod::datadir {

// The values of the node's flags that a migration depends on.
struct MigrationFlags {
  std::string name;
  std::string data_dir;
  std::string wal_dir;
  std::vector<ClusterMember> initial_cluster;
  std::string initial_cluster_token;
  int64_t max_request_bytes = 0;
  int64_t quota_backend_bytes = 0;
};

// Returns FailedPrecondition if --data-dir belongs to etcd, or if it is the unused destination of a
// migration: the subdirectory `synod` of etcd's directory, or the default data directory next to
// etcd's default. The message ends with the shell command that migrates the data. Modifies no file.
absl::Status CheckNotEtcdDataDir(const MigrationFlags& flags);

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_DATADIR_ETCD_DATA_DIR_H_
