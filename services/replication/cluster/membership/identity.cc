#include "services/replication/cluster/membership/identity.h"

#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::cluster {
namespace {

// In a restored cluster's ID, these bits depend on the backup's contents. The other bits depend
// only on the command-line flags.
constexpr uint64_t kBackupHashMask = 0xffff'ffff;

uint64_t Sha1Prefix(const std::string& bytes) {
  std::array<unsigned char, SHA_DIGEST_LENGTH> digest;
  SHA1(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(), digest.data());
  return ReadBigEndian<uint64_t>({reinterpret_cast<const char*>(digest.data()), digest.size()});
}

ClusterId ClusterIdOf(const std::vector<IdentifiedMember>& members) {
  std::string bytes;
  for (const IdentifiedMember& member : members) AppendBigEndian(bytes, member.id.value());
  return ClusterId(Sha1Prefix(bytes));
}

}  // namespace

NodeId DeriveMemberId(const std::vector<std::string>& sorted_peer_urls, absl::string_view token) {
  return NodeId(Sha1Prefix(absl::StrCat(absl::StrJoin(sorted_peer_urls, ""), token)));
}

Identity DeriveIdentity(absl::string_view name, const std::vector<ClusterMember>& members,
                        absl::string_view token) {
  Identity identity;
  for (const ClusterMember& member : members) {
    std::vector<std::string> urls = SortedUrlStrings(member.peer_urls);
    const NodeId id = DeriveMemberId(urls, token);
    if (member.name == name) identity.self = id;
    identity.members.push_back({id, member.name, std::move(urls)});
  }
  std::sort(identity.members.begin(), identity.members.end(),
            [](const auto& a, const auto& b) { return a.id < b.id; });
  SYNOD_CHECK(identity.self) << "name=" << name << " is not among the members";
  identity.cluster = ClusterIdOf(identity.members);
  return identity;
}

paxos::Configuration InitialConfiguration(const Identity& identity) {
  std::vector<paxos::ConfigMember> members;
  for (const IdentifiedMember& member : identity.members) {
    const MemberAttributes attributes{member.name, member.peer_urls, false};
    members.push_back({member.id, true, 0, attributes.Encode()});  // All initial members vote.
  }
  return paxos::Configuration(std::move(members));
}

std::string RestoredClusterToken(absl::string_view token) {
  return absl::StrCat(token, " restored");
}

ClusterId RestoredClusterId(ClusterId derived_id, absl::string_view contents) {
  return ClusterId(derived_id.value() ^ (Sha1Prefix(std::string(contents)) & kBackupHashMask));
}

bool IsRestoredClusterId(ClusterId id, ClusterId derived_id) {
  return (id.value() | kBackupHashMask) == (derived_id.value() | kBackupHashMask);
}

std::vector<std::string> SortedUrlStrings(const std::vector<Url>& urls) {
  std::vector<std::string> url_strings;
  for (const Url& url : urls) url_strings.push_back(url.ToString());
  std::sort(url_strings.begin(), url_strings.end());
  return url_strings;
}

}  // namespace synod::cluster
