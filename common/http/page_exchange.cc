#include "common/http/page_exchange.h"

#include <nghttp2/nghttp2.h>

#include <utility>

#include "absl/strings/str_cat.h"

namespace synod {

void PageExchange::OnHeaders(HeaderList&& request, bool) {
  head_ = request.Get(":method") == "HEAD";
  if (pages_ == nullptr) return Answer();
  waiting_ = true;
  pages_->Get(request.Get(":path"), [this, loop = &connection_->loop()](HttpResponse page) {
    loop->Post([this, page = std::move(page)] {
      answer_ = page;
      waiting_ = false;
      if (closed_) return connection_->End(this);  // deletes the exchange
      Answer();
    });
  });
}

void PageExchange::Answer() {
  answered_ = connection_->loop().now();
  if (!connection_->ChargeBuffer(this, answer_.body.size())) {
    answer_ = {.status = 429, .body = "too many responses on this connection are unread\n"};
    answer_.body.shrink_to_fit();
  }
  HeaderList headers;
  headers.Add(":status", absl::StrCat(answer_.status));
  headers.Add("content-type", answer_.content_type);
  headers.Add("content-length", absl::StrCat(answer_.body.size()));
  headers.Append(headers_);
  if (!head_) body.Append(std::move(answer_.body));
  body.End(HeaderList());
  connection_->session().SubmitResponse(headers, this);
}

void PageExchange::OnData(absl::string_view bytes) {
  connection_->session().Release(this, bytes.size());
}

void PageExchange::OnHeadersTooLarge() {
  if (waiting_ || body.ended()) return;  // they are trailers, which say nothing about a page
  answer_ = {.status = 431, .body = "the headers are too large\n"};
  Answer();
}

void PageExchange::CheckStall(absl::Duration limit) {
  if (waiting_ || connection_->loop().now() - answered_ < limit) return;
  connection_->session().Reset(this, NGHTTP2_CANCEL);
}

void PageExchange::OnClose(const StreamEnd&) {
  closed_ = true;
  if (!waiting_) connection_->End(this);  // deletes the exchange
}

}  // namespace synod
