#include "services/cluster/lease/lease_router.h"

#include <memory>
#include <utility>
#include <vector>

namespace synod::cluster {

class LeaseRouter::Call final : public LeaderCall {
 public:
  // Maximum delay between retries. The delay grows with each retry, because many queries may be
  // retrying at once after a leader change.
  static constexpr absl::Duration kMaxRetryDelay = absl::Milliseconds(160);

  Call(const LeaseRouter& router, const LeaseQuery& query, MonotonicTime deadline,
       LeaseOutcomeCallback done)
      : LeaderCall(router.call_deps_, deadline, kMaxRetryDelay),
        router_(router),
        query_(query),
        done_(std::move(done)) {}

 private:
  void RunAsLeader() override {
    router_.lessor_->Query(
        {query_}, deadline(),
        [call = SharedFromThis<Call>()](const std::vector<LeaseResult>& results) {
          call->OnResult(results.front());
        });
  }

  void ForwardTo(NodeId leader) override {
    router_.peers_->ForwardLeaseQuery(
        leader, query_,
        [call = SharedFromThis<Call>()](const LeaseResult& result) { call->OnResult(result); });
  }

  void OnResult(const LeaseResult& result) {
    if (result.kind == LeaseResult::Kind::kRetry) return RetryLater(group::Failure::kNoLeader);
    done_({group::Failure::kNone, result});
  }

  void Fail(group::Failure failure) override {
    const bool timed_out = failure == group::Failure::kNoLeader && has_leader();
    done_({timed_out ? group::Failure::kTimeout : failure, {}});
  }

  const LeaseRouter& router_;
  const LeaseQuery query_;
  const LeaseOutcomeCallback done_;
};

void LeaseRouter::Query(const LeaseQuery& query, MonotonicTime deadline,
                        LeaseOutcomeCallback done) {
  std::make_shared<Call>(*this, query, deadline, std::move(done))->Attempt();
}

}  // namespace synod::cluster
