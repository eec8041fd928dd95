// Decides which nodes a member exchanges messages with. The peer transport and the simulator both
// run this class, after the identity check of membership/cluster_identity.h.
//
// A member knows the members of its own configuration. That configuration may be outdated, and only
// the members that were added since may be running. They need this member's vote, and it can learn
// the newer configurations only from them. An unknown caller is therefore admitted if it proves
// that it belongs to the same cluster and is listed in a newer configuration. It stays admitted
// until this member has reached that configuration, which then decides. Paxos counts only the votes
// of a slot's voters, so admission never affects safety.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_ADMISSION_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_ADMISSION_H_

#include <cstdint>
#include <map>
#include <optional>

#include "common/base/ids.h"
#include "services/replication/interface/peer_info.h"

namespace synod::peers {

class PeerAdmission {
 public:
  // What one side of a connection states in its hello.
  struct Party {
    NodeId id;
    uint64_t configuration_version = 0;  // The newest configuration that is known to list `id`.
    cluster::PeerIdentity identity = {};
  };

  enum class Verdict {
    kAdmitted,
    kNotReady,  // SetMembers() has not been called.
    kRemoved,   // The caller is no longer a member and must shut down.
    kUnknown,   // Nothing shows whether the caller is a member. It may try again.
  };

  // Sets the other members, and the version of the applied configuration that they come from. The
  // version is 0 if the member has not applied a configuration.
  void SetMembers(cluster::PeerUrls members, uint64_t configuration_version);

  // Decides whether `caller` may connect to `self`. If so, peers() includes the caller afterward.
  Verdict Admit(const Party& self, const Party& caller);

  // Returns the nodes that may be connected. Those without URLs are not dialed.
  const cluster::PeerUrls& peers() const { return peers_; }

 private:
  cluster::PeerUrls peers_;
  std::optional<uint64_t> configuration_version_;
  // The callers that were admitted because of a newer configuration, and its version.
  std::map<NodeId, uint64_t> newer_members_;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_ADMISSION_H_
