// The ids of cluster and members, which every member derives from the same flags by itself.
//
// As etcd does (server/etcdserver/api/membership): a member id is the first 64 bits, big-endian, of
// SHA-1 over its peer URLs, sorted and joined, then the cluster token; the cluster id the same over
// all member ids, sorted, eight big-endian bytes each. So a cluster that moves over from etcd keeps
// its ids.
#ifndef SYNOD_SERVICES_NODE_IDENTITY_H_
#define SYNOD_SERVICES_NODE_IDENTITY_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/net/url.h"

namespace synod::node {

struct IdentifiedMember {
  NodeId id;
  std::string name;
  std::vector<std::string> peer_urls;  // ascending
};

struct Identity {
  ClusterId cluster;
  NodeId self;
  std::vector<IdentifiedMember> members;  // ascending by id; contains self
};

// Precondition: `members` contains `name` once and has no URL twice.
Identity DeriveIdentity(absl::string_view name, const std::vector<ClusterMember>& members,
                        absl::string_view token);

// Of the cluster that members with this token make when they begin with a backup. One that begins
// with nothing, or with the old data, is none of them, though its flags are the same: else those
// without the backup could agree among themselves.
std::string RestoredClusterToken(absl::string_view token);

// The id of that cluster also depends on the state that it begins with, which `contents` stands
// for: members that have restored different backups must refuse each other.
ClusterId RestoredClusterId(ClusterId derived, absl::string_view contents);
// Whether `found` is such an id, of any contents.
bool IsRestoredClusterId(ClusterId found, ClusterId derived);

std::vector<std::string> SortedUrlStrings(const std::vector<Url>& urls);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_IDENTITY_H_
