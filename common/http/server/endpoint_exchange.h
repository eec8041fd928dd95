// Serves a plain HTTP request, such as one from a browser or curl. The response is either produced
// by an endpoint handler or passed to the constructor.
//
// Not thread-safe. Used only on the connection's event loop.
#ifndef SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_
#define SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_

#include <cstddef>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/server_connection.h"

namespace synod {

class EndpointExchange final : public Exchange, private Http2Stream {
 public:
  // Runs `handler`, or the endpoint named by the request path if `handler` is null. `endpoints`
  // must outlive the exchange.
  EndpointExchange(ServerConnection* connection, HttpEndpoints* endpoints,
                   HttpHandler handler = nullptr)
      : connection_(connection), endpoints_(endpoints), handler_(std::move(handler)) {}
  // Serves a fixed response.
  EndpointExchange(ServerConnection* connection, HttpResponse response)
      : connection_(connection), response_(std::move(response)) {}

 private:
  Http2Stream* stream() override { return this; }
  void Abort(absl::string_view) override {}
  void CheckStall(absl::Duration limit) override;
  bool IsEvictable() const override { return !handler_running_; }

  void OnHeaders(HeaderList&& request, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&&) override {}
  void OnHeadersTooLarge() override;
  void OnSent(size_t) override {}
  // After the response has been sent, any remaining request data is read and discarded. Resetting
  // the stream would stop the client from sending more, but curl would then report the request as
  // failed.
  void OnSendComplete() override {}
  void OnClose(const StreamEnd&) override;

  void Respond();

  ServerConnection* const connection_;
  HttpEndpoints* const endpoints_ = nullptr;
  const HttpHandler handler_ = nullptr;
  HttpResponse response_;
  MonotonicTime response_start_time_;  // Event loop time at which Respond() was called.
  bool is_head_request_ = false;
  bool handler_running_ = false;  // A handler finishes even if the client disconnects.
  bool closed_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_
