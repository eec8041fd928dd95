// The per-member attributes in a cluster configuration, and helper functions to read them.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_ATTRIBUTES_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_ATTRIBUTES_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/net/url.h"
#include "services/paxos/configuration.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/peer_info.h"

namespace synod::cluster {

// The contents of ConfigMember::attributes. It does not include client URLs or the names of the
// non-voting members that an operator has added. Those are exchanged in the peer handshake.
struct MemberAttributes {
  std::string name;                    // May be empty until the member is a voter.
  std::vector<std::string> peer_urls;  // Sorted and nonempty.
  bool auto_promote = false;           // Whether to promote the member once it has caught up.

  std::string Encode() const;
  // Returns DataLoss if `bytes` is not a valid encoding.
  static absl::StatusOr<MemberAttributes> Parse(absl::string_view bytes);
};

// Returns the attributes of `member`, or empty attributes if they cannot be parsed.
MemberAttributes AttributesOf(const paxos::ConfigMember& member);

// Returns the member list in the format that clients see. Client URLs are left empty, and so are
// the names that the configuration does not record.
std::vector<Member> MembersOf(const paxos::Configuration& configuration);

// Parses peer URLs and omits those that are malformed.
std::vector<Url> ParsePeerUrls(const std::vector<std::string>& url_strings);

// Returns the most recent peer URLs of every member that appears anywhere in `history`.
PeerUrls PeerUrlsOf(const paxos::ConfigurationHistory& history);

// Returns the member that has exactly these peer URLs, or NodeId() if there is none. The order of
// the URLs does not matter.
NodeId FindByPeerUrls(const paxos::Configuration& configuration,
                      std::vector<std::string> peer_urls);

// Returns the members that have the name `name` or any of `peer_urls`. `name` must not be empty.
std::vector<Member> FindByNameOrPeerUrl(std::vector<Member> members, absl::string_view name,
                                        const std::vector<std::string>& peer_urls);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_MEMBER_ATTRIBUTES_H_
