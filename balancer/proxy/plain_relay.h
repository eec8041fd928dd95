// A call of a method that the balancer does not know, which is every call to a generic pool. Its
// bytes are forwarded without being parsed, and the response is passed on as it arrives.
//
// The call can be retried while its whole request is buffered and the response has not begun.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_
#define SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_

#include <utility>

#include "absl/strings/string_view.h"
#include "balancer/proxy/call.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class GenericCall : public Call {
 public:
  using Call::Call;

 protected:
  void Begin() override;
  void OnRequestData(absl::string_view bytes) override {
    ForwardRequestData(bytes, /*must_keep=*/[] { return false; });
  }
  void OnRequestEnd(HeaderList&& trailers) override { ForwardRequestEnd(std::move(trailers)); }

  bool CanRetry() const override;
  void PrepareRetry() override { backend_call_->request_body().Rewind(); }
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_PLAIN_RELAY_H_
