// The errors with which a node stops if its data directory does not match its cluster's records.
#ifndef SYNOD_SERVICES_DATADIR_IDENTITY_ERRORS_H_
#define SYNOD_SERVICES_DATADIR_IDENTITY_ERRORS_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"

namespace synod::node {

inline absl::Status DataDirWipedError(const std::string& data_dir, NodeId self) {
  return absl::FailedPreconditionError(absl::StrCat(
      "the other members remember a different log for this member: --data-dir ", data_dir,
      " was wiped or replaced, so its Paxos state is lost. If this node is still a member, remove "
      "it "
      "(synodctl member remove ",
      HexId(self),
      "), add it again (synodctl member add), and start it with an empty data directory and "
      "--initial-cluster-state=existing. If the cluster has never been available, empty the data "
      "directories of all members and restart them instead"));
}

inline absl::Status DuplicateClusterError(NodeId self, NodeId peer, ClusterUuid existing_uuid) {
  return absl::FailedPreconditionError(absl::StrCat(
      "this node started with an empty data directory to bootstrap a new cluster, but member ",
      HexId(peer), " of the existing cluster ", existing_uuid.ToString(),
      " still lists it as a member. To rejoin, run 'synodctl member remove ", HexId(self),
      "' and 'synodctl member add' in that cluster, empty the data directory, and start this node "
      "with "
      "--initial-cluster-state=existing"));
}

}  // namespace synod::node

#endif  // SYNOD_SERVICES_DATADIR_IDENTITY_ERRORS_H_
