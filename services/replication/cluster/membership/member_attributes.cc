#include "services/replication/cluster/membership/member_attributes.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "common/base/bytes.h"

namespace synod::cluster {
namespace {

constexpr uint32_t kAttributesFormatVersion = 1;

}  // namespace

std::string MemberAttributes::Encode() const {
  std::string out;
  AppendFixed(out, kAttributesFormatVersion);
  AppendBytes(out, name);
  AppendFixed(out, static_cast<uint32_t>(peer_urls.size()));
  for (const std::string& url : peer_urls) AppendBytes(out, url);
  AppendFixed(out, static_cast<uint8_t>(auto_promote));
  return out;
}

absl::StatusOr<MemberAttributes> MemberAttributes::Parse(absl::string_view bytes) {
  ByteReader reader(bytes);
  MemberAttributes attributes;
  const auto format = reader.ReadFixed<uint32_t>();
  attributes.name = std::string(reader.ReadBytes());
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    attributes.peer_urls.emplace_back(reader.ReadBytes());
  }
  const auto auto_promote = reader.ReadFixed<uint8_t>();
  attributes.auto_promote = auto_promote != 0;
  if (!reader.done() || format != kAttributesFormatVersion || auto_promote > 1 ||
      attributes.peer_urls.empty()) {
    return absl::DataLossError("cannot parse member attributes");
  }
  return attributes;
}

MemberAttributes AttributesOf(const paxos::ConfigMember& member) {
  auto attributes = MemberAttributes::Parse(member.attributes);
  return attributes.ok() ? *std::move(attributes) : MemberAttributes();
}

std::vector<Member> MembersOf(const paxos::Configuration& configuration) {
  std::vector<Member> members;
  for (const paxos::ConfigMember& member : configuration.members()) {
    MemberAttributes attributes = AttributesOf(member);
    members.push_back({member.id,
                       std::move(attributes.name),
                       std::move(attributes.peer_urls),
                       {},
                       !member.voter});
  }
  return members;
}

std::vector<Url> ParsePeerUrls(const std::vector<std::string>& url_strings) {
  std::vector<Url> urls;
  for (const std::string& text : url_strings) {
    if (auto url = ParseUrl(text); url.ok()) urls.push_back(*std::move(url));
  }
  return urls;
}

PeerUrls PeerUrlsOf(const paxos::ConfigurationHistory& history) {
  PeerUrls peers;
  for (const paxos::ConfigurationHistory::Epoch& epoch : history) {
    for (const paxos::ConfigMember& member : epoch.configuration->members()) {
      std::vector<Url> urls = ParsePeerUrls(AttributesOf(member).peer_urls);
      if (!urls.empty()) peers[member.id] = std::move(urls);
    }
  }
  return peers;
}

NodeId FindByPeerUrls(const paxos::Configuration& configuration,
                      std::vector<std::string> peer_urls) {
  std::sort(peer_urls.begin(), peer_urls.end());
  for (const paxos::ConfigMember& member : configuration.members()) {
    if (AttributesOf(member).peer_urls == peer_urls) return member.id;
  }
  return NodeId();
}

std::vector<Member> FindByNameOrPeerUrl(std::vector<Member> members, absl::string_view name,
                                        const std::vector<std::string>& peer_urls) {
  std::erase_if(members, [&](const Member& member) {
    return member.name != name &&
           std::ranges::find_first_of(member.peer_urls, peer_urls) == member.peer_urls.end();
  });
  return members;
}

}  // namespace synod::cluster
