#include "services/peers/lease_link.h"

#include <utility>
#include <vector>

#include "services/peers/peer_calls.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxQueuedQuestions = 16 * kMaxLeaseQuestions;

}  // namespace

void LeaseLink::Ask(NodeId leader, const group::LeaseQuestion& question, Done done) {
  {
    absl::MutexLock lock(&mutex_);
    leader_ = leader;
    if (queue_.size() < kMaxQueuedQuestions) {
      queue_.push_back({question, std::move(done)});
      if (!std::exchange(sending_, true)) thread_.Post([this] { SendBatches(); });
      return;
    }
  }
  done(group::LeaseAnswer());
}

void LeaseLink::SendBatches() {
  while (true) {
    NodeId leader;
    std::vector<group::LeaseQuestion> questions;
    std::vector<Done> callbacks;
    {
      absl::MutexLock lock(&mutex_);
      sending_ = !queue_.empty();
      if (!sending_) return;
      leader = leader_;
      for (; !queue_.empty() && questions.size() < kMaxLeaseQuestions; queue_.pop_front()) {
        questions.push_back(queue_.front().question);
        callbacks.push_back(std::move(queue_.front().done));
      }
    }
    const auto results = AskAboutLeases({transport_, leader}, questions, timeout_,
                                        [this] { return stopping_.load(); });
    for (size_t i = 0; i < callbacks.size(); ++i) {
      callbacks[i](results.ok() ? (*results)[i] : group::LeaseAnswer());
    }
  }
}

}  // namespace synod::peers
