#include "services/replication/peers/transport_client.h"

#include <utility>

#include "services/replication/peers/peer_calls.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxQueuedQueries = 16 * kMaxLeaseQueries;

// Long enough to hash a 100 GB store. Despite this long timeout, the call fails within seconds if
// the connection breaks.
constexpr absl::Duration kHashTimeout = absl::Hours(1);

}  // namespace

void LeaseLink::Query(NodeId leader, const cluster::LeaseQuery& query, ResultCallback done) {
  {
    absl::MutexLock lock(&mutex_);
    leader_ = leader;
    if (queue_.size() < kMaxQueuedQueries) {
      queue_.push_back({query, std::move(done)});
      if (!std::exchange(sending_, true)) thread_.Post([this] { SendBatches(); });
      return;
    }
  }
  done(cluster::LeaseResult());  // The queue is full. A default result tells the caller to retry.
}

void LeaseLink::SendBatches() {
  while (true) {
    NodeId leader;
    std::vector<cluster::LeaseQuery> queries;
    std::vector<ResultCallback> callbacks;
    {
      absl::MutexLock lock(&mutex_);
      sending_ = !queue_.empty();
      if (!sending_) return;
      leader = leader_;
      for (; !queue_.empty() && queries.size() < kMaxLeaseQueries; queue_.pop_front()) {
        queries.push_back(queue_.front().query);
        callbacks.push_back(std::move(queue_.front().done));
      }
    }
    const auto results =
        QueryLeases({transport_, leader}, queries, timeout_, [this] { return stopping_.load(); });
    for (size_t i = 0; i < callbacks.size(); ++i) {
      callbacks[i](results.ok() ? (*results)[i] : cluster::LeaseResult());
    }
  }
}

TransportClient::TransportClient(Options options, PeerTransport* transport, const Clock* clock)
    : options_(std::move(options)),
      transport_(transport),
      clock_(clock),
      lease_link_(transport, options_.lease_call_timeout) {}

void TransportClient::SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) {
  {
    absl::MutexLock lock(&mutex_);
    pending_update_ = PeerUpdate{std::move(peers), configuration_version};
  }
  // Post() fails if the queue is full. In that case, one of the queued tasks applies this update.
  update_pool_.Post([this] { ApplyPeerUpdate(); });
}

void TransportClient::ApplyPeerUpdate() {
  std::optional<PeerUpdate> update;
  {
    absl::MutexLock lock(&mutex_);
    update.swap(pending_update_);
  }
  if (update) transport_->SetPeers(std::move(update->peers), update->configuration_version);
}

void TransportClient::Send(std::vector<paxos::Message> messages) {
  transport_->Send(std::move(messages));
}

void TransportClient::ForwardMemberChange(NodeId leader, cluster::MemberChange change,
                                          MonotonicTime deadline,
                                          cluster::ForwardedChangeCallback done) {
  const bool posted = call_pool_.Post([=, this] {
    const absl::Duration remaining = deadline - clock_->Monotonic();
    // If the caller has timed out, the change must not take effect later.
    if (remaining <= absl::ZeroDuration()) {
      return done(
          absl::FailedPreconditionError("deadline exceeded before the change was forwarded"));
    }
    done(peers::ForwardMemberChange({transport_, leader}, change, remaining,
                                    [this] { return canceled_.load(); }));
  });
  if (!posted) done(absl::FailedPreconditionError("too many pending membership changes"));
}

void TransportClient::ForwardLeaseQuery(NodeId leader, const cluster::LeaseQuery& query,
                                        cluster::LeaseResultCallback done) {
  lease_link_.Query(leader, query, std::move(done));
}

void TransportClient::FetchHash(cluster::HashQuery query, cluster::HashCallback done) {
  const bool posted = call_pool_.Post([=, this] {
    const auto is_cancelled = [&] { return canceled_.load() || query.is_cancelled(); };
    done(query.member == options_.self
             ? options_.hash_local_store(query.revision, is_cancelled)
             : peers::FetchHash({transport_, query.member}, query.revision, kHashTimeout,
                                is_cancelled));
  });
  if (!posted) done(absl::ResourceExhaustedError("too many pending hash requests"));
}

std::unique_ptr<cluster::SnapshotStream> TransportClient::OpenSnapshot(
    NodeId sender, const cluster::SnapshotRequest& request, std::function<void()> on_ready) {
  return OpenSnapshotStream({transport_, sender}, request, std::move(on_ready));
}

}  // namespace synod::peers
