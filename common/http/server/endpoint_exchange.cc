#include "common/http/server/endpoint_exchange.h"

#include <nghttp2/nghttp2.h>

#include <utility>

#include "absl/strings/str_cat.h"

namespace synod {

void EndpointExchange::OnHeaders(HeaderList&& request, bool) {
  is_head_request_ = request.Get(":method") == "HEAD";
  if (endpoints_ == nullptr) return Respond();
  handler_running_ = true;
  const auto done = [this, loop = &connection_->loop()](HttpResponse response) {
    loop->Post([this, response = std::move(response)] {
      response_ = response;
      handler_running_ = false;
      if (closed_) return connection_->End(this);  // Deletes this.
      Respond();
    });
  };
  const absl::string_view target = request.Get(":path");
  handler_ ? endpoints_->Run(handler_, target, done) : endpoints_->Get(target, done);
}

void EndpointExchange::Respond() {
  if (response_.is_overload) connection_->RecordLimit(Limit::kWorkQueue);
  response_start_time_ = connection_->loop().now();
  if (!connection_->ChargeBuffer(this, response_.body.size())) {
    response_ = {.status = 429, .body = "too many unread responses on this connection\n"};
    response_.body.shrink_to_fit();
  }
  HeaderList headers;
  headers.Add(":status", absl::StrCat(response_.status));
  headers.Add("content-type", response_.content_type);
  headers.Add("content-length", absl::StrCat(response_.body.size()));
  for (const auto& [name, value] : response_.headers) headers.Add(name, value);
  if (!is_head_request_) body.Append(std::move(response_.body));
  body.End(HeaderList());
  connection_->session().SubmitResponse(headers, this);
}

void EndpointExchange::OnData(absl::string_view bytes) {
  connection_->session().Release(this, bytes.size());
}

void EndpointExchange::OnHeadersTooLarge() {
  if (handler_running_ || body.ended()) return;  // Ignore oversized trailers.
  response_ = {.status = 431,
               .body = "request headers are too large\n",
               .headers = std::move(response_.headers)};
  Respond();
}

void EndpointExchange::CheckStall(absl::Duration limit) {
  if (handler_running_ || connection_->loop().now() - response_start_time_ < limit) return;
  connection_->session().Reset(this, NGHTTP2_CANCEL);
}

void EndpointExchange::OnClose(const StreamEnd&) {
  closed_ = true;
  if (!handler_running_) connection_->End(this);  // Deletes this.
}

}  // namespace synod
