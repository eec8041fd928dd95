// A request by HTTP/2 whose answer is a page or a line of text: what a browser or curl asks for
// over TLS, where they choose HTTP/2.
//
// Thread-safety: none; the connection's event loop owns it.
#ifndef SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_
#define SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_

#include <cstddef>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/server_connection.h"

namespace synod {

class EndpointExchange final : public Exchange, private Http2Stream {
 public:
  // The page that is asked for; `pages` outlives the exchange.
  EndpointExchange(ServerConnection* connection, HttpEndpoints* endpoints)
      : connection_(connection), endpoints_(endpoints) {}
  // A fixed response, with `headers` in addition to the usual ones.
  EndpointExchange(ServerConnection* connection, HttpResponse response, HeaderList headers = {})
      : connection_(connection), response_(std::move(response)), headers_(std::move(headers)) {}

 private:
  Http2Stream* stream() override { return this; }
  void Abort(absl::string_view) override {}
  void CheckStall(absl::Duration limit) override;
  bool IsComplete() const override { return !waiting_; }

  void OnHeaders(HeaderList&& request, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&&) override {}
  void OnHeadersTooLarge() override;
  void OnSent(size_t) override {}
  // What the client still sends is dropped. A reset would have it stop, but curl takes that for a
  // failure of the answer.
  void OnSendComplete() override {}
  void OnClose(const StreamEnd&) override;

  void Respond();

  ServerConnection* const connection_;
  HttpEndpoints* const endpoints_ = nullptr;
  HttpResponse response_;
  const HeaderList headers_ = {};
  absl::Duration responded_at_;
  bool head_ = false;     // only the headers are wanted
  bool waiting_ = false;  // for the page, which comes even when its client has gone
  bool closed_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_ENDPOINT_EXCHANGE_H_
