// Relays the bytes of a method that the balancer does not know, without parsing them. The response
// is passed on as it arrives, so the call can be retried only while its whole request is buffered
// and the response has not begun.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_
#define SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_

#include "absl/strings/string_view.h"
#include "balancer/proxy/call.h"
#include "balancer/proxy/relay.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class PlainRelay final : public Relay, public CallStateMachine::Listener {
 public:
  explicit PlainRelay(Call* call) : call_(*call) {}

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;

  bool CanRetry() const override;
  void PrepareRetry() override { call_.backend().request_body().Rewind(); }
  void OnRequestSent() override { call_.UpdateBuffers(); }
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override { call_.OnBackendDone(failure); }

 private:
  Call& call_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_
