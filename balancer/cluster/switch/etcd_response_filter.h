// Delays and edits what etcd responds before a switch to Synod (switch_stage.h). Once the call has
// left etcd, every event passes unchanged.
//
// Not thread-safe. Each filter belongs to one call.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_ETCD_RESPONSE_FILTER_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_ETCD_RESPONSE_FILTER_H_

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"
#include "balancer/failover/call_state_machine.h"
#include "common/base/monotonic_time.h"
#include "google/protobuf/message_lite.h"

namespace synod::balancer {

class SwitchStage;

// Returns false unless `frame` is one uncompressed message with gRPC framing.
bool ParseUnaryMessage(absl::string_view frame, google::protobuf::MessageLite& message);

class EtcdResponseFilter final : public CallStateMachine::Listener {
 public:
  // The arguments must outlive the filter.
  EtcdResponseFilter(SwitchStage* stage, CallStateMachine* call, CallStateMachine::Listener* relay)
      : stage_(*stage), call_(*call), relay_(*relay) {}

  // Passes on the lease renewals that have been proven by now. Returns false if there are none.
  bool ReleaseProvenRenewals();

  bool CanRetry() const override { return relay_.CanRetry(); }
  bool CanMove() const override { return relay_.CanMove(); }
  bool ContinueAfterReset() override;
  void PrepareRetry() override;
  void OnRequestSent() override;
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override;

 private:
  void ReleaseHeaders();
  bool ReleaseMemberList();  // Returns false if the call has failed.

  SwitchStage& stage_;
  CallStateMachine& call_;
  CallStateMachine::Listener& relay_;
  // Headers are held until a message follows, because the trailers may still report the fence.
  std::optional<HeaderList> held_headers_;
  std::string member_list_;  // The bytes of a MemberList response.
  // The bytes of a LeaseKeepAlive response, and their times of arrival. They wait for the proof
  // that etcd still had the leases.
  std::vector<std::pair<MonotonicTime, std::string>> held_renewals_;
  std::optional<HeaderList> held_trailers_;  // The end of that response.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_ETCD_RESPONSE_FILTER_H_
