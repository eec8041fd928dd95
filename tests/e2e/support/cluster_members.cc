// The methods of Cluster that change the membership or query the state of the running members.
#include <cstdint>
#include <iterator>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kProbeTimeout = absl::Seconds(1);

}  // namespace

std::optional<etcdserverpb::Member> Cluster::FindMember(int node) const {
  etcdserverpb::MemberListResponse member_list;
  if (!Client(endpoint()).MemberList(kProbeTimeout, &member_list).ok()) return std::nullopt;
  for (const etcdserverpb::Member& member : member_list.members()) {
    if (member.peerurls(0) == peer_url(node)) return member;
  }
  return std::nullopt;
}

int Cluster::AddMember(absl::Duration timeout) {
  const std::vector<int> ports = testing::FreePorts(3);
  nodes_.push_back({ports[0], ports[1], ports[2], ports[0], /*join_existing=*/true});
  MaybeStartPeerRelay(nodes_.back());
  nodes_.back().initial_cluster = InitialClusterFlagValue();
  Client client(endpoint());
  // Retry, because the cluster rejects membership changes for a while after an election. Also check
  // the member list, because a call that returned an error may still have taken effect.
  const bool is_added = testing::Await(timeout, [&] {
    return client.MemberAdd(peer_url(size()), kProbeTimeout, nullptr).ok() || FindMember(size());
  });
  if (is_added) return size();
  nodes_.pop_back();
  return 0;
}

bool Cluster::AwaitVoter(int node, absl::Duration timeout) const {
  return testing::Await(timeout, [&] {
    const std::optional<etcdserverpb::Member> member = FindMember(node);
    return member.has_value() && !member->islearner();
  });
}

int Cluster::AddVoter(absl::Duration timeout) {
  const int node = AddMember(timeout);
  if (node == 0) return 0;
  StartNode(node);
  return AwaitVoter(node, timeout) ? node : 0;
}

bool Cluster::RemoveMember(int node, absl::Duration timeout) {
  std::optional<etcdserverpb::Member> member;
  if (!testing::Await(timeout, [&] { return (member = FindMember(node)).has_value(); }))
    return false;
  nodes_.at(node - 1).is_removed = true;
  const bool was_running = process(node).IsRunning();
  Client client(endpoint());
  const bool is_removed = testing::Await(timeout, [&] {
    const grpc::Status status = client.MemberRemove(member->id(), timeout);
    return status.ok() || status.error_code() == grpc::StatusCode::NOT_FOUND;
  });
  return is_removed && (!was_running || process(node).WaitForExit(timeout) == 0);
}

bool Cluster::MoveLeader(int node, absl::Duration timeout) const {
  return testing::Await(timeout, [&] {
    const int leader = Leader();
    const std::optional<etcdserverpb::Member> member = FindMember(node);
    if (leader == 0 || leader == node || !member.has_value()) return leader == node;
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(member->id());
    return Client(endpoint(leader))
        .Call(&etcdserverpb::Maintenance::Stub::MoveLeader, request, {timeout})
        .ok();
  });
}

int Cluster::Leader() const {
  for (const int node : members()) {
    etcdserverpb::StatusResponse status;
    if (!Client(endpoint(node)).MemberStatus(kProbeTimeout, &status).ok()) continue;
    if (status.leader() != 0 && status.leader() == status.header().member_id()) return node;
  }
  return 0;
}

double Cluster::Metric(int node, const std::string& name) const {
  const std::string text = testing::HttpGet(metrics_address(node), "/metrics").body;
  const size_t offset = text.find("\n" + name + " ");
  return offset == std::string::npos ? 0 : std::strtod(&text[offset + 1 + name.size()], nullptr);
}

bool Cluster::AwaitServing(absl::Duration timeout) const {
  Client client(endpoint());
  // Probe with a transaction. The balancer routes transactions like writes, so the probe succeeds
  // only after a node has reported that it is healthy. A plain Get could succeed a few milliseconds
  // before writes do.
  etcdserverpb::TxnRequest read_txn;
  read_txn.add_success()->mutable_request_range()->set_key("a key");
  return testing::Await(timeout, [&] { return client.Txn(read_txn, kProbeTimeout, nullptr).ok(); });
}

bool Cluster::AwaitAllReady(absl::Duration timeout) const {
  return testing::Await(timeout, [this] {
    const std::string state = testing::HttpGet(admin_address(), "/state").body;
    int ready_count = 0;
    for (size_t offset = 0; (offset = state.find("\"ready\"", offset)) != std::string::npos;
         ++offset)
      ++ready_count;
    return ready_count == std::ssize(members());
  });
}

bool Cluster::AwaitEqualRevisions(absl::Duration timeout) const {
  return testing::Await(timeout, [this] {
    etcdserverpb::RangeResponse linearizable_response;
    if (!Client(endpoint())
             .Get("a key", Read::kLinearizable, kProbeTimeout, &linearizable_response)
             .ok()) {
      return false;
    }
    std::set<int64_t> revisions;
    for (const int node : members()) {
      etcdserverpb::RangeResponse serializable_response;
      Client client(endpoint(node));
      if (!client.Get("a key", Read::kSerializable, kProbeTimeout, &serializable_response).ok())
        return false;
      revisions.insert(serializable_response.header().revision());
    }
    return revisions.size() == 1 && *revisions.begin() >= linearizable_response.header().revision();
  });
}

}  // namespace synod::e2e
