#include "services/peers/lease_link.h"

#include <utility>
#include <vector>

#include "services/peers/peer_calls.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxQueuedQueries = 16 * kMaxLeaseQueries;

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

}  // namespace synod::peers
