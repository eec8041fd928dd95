#include "common/http/http1_parser.h"

#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/version.hpp>
#include <cstdint>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"

namespace synod {
namespace {

namespace http = boost::beast::http;
using BeastStringView = boost::beast::string_view;
using boost::beast::error_code;

absl::string_view FromBeast(BeastStringView text) {
  return {text.data(), text.size()};
}

}  // namespace

class Http1Parser::Impl final : private http::basic_parser</*isRequest=*/true> {
 public:
  explicit Impl(size_t max_header_bytes) : max_header_bytes_(max_header_bytes) {
    header_limit(static_cast<uint32_t>(max_header_bytes));
    body_limit(boost::none);  // The recipient of the body applies its own limit.
  }

  absl::StatusOr<Step> Parse(absl::string_view input) {
    step_ = Step();
    const bool is_parsing_head = !is_header_done();
    error_code error;
    step_.consumed = put(boost::asio::const_buffer(input.data(), input.size()), error);
    const bool needs_more_input = error == http::error::need_more;

    // Enforce the header limit here as well. Beast applies the limit to each put() separately, and
    // never to chunk headers or trailers.
    const size_t examined_bytes =
        needs_more_input ? input.size() : step_.consumed - step_.body.size();
    if (error == http::error::header_limit ||
        (is_parsing_head ? head_bytes_ : 0) + examined_bytes > max_header_bytes_) {
      return absl::ResourceExhaustedError("request headers are too large");
    }
    if (error && !needs_more_input) return absl::InvalidArgumentError(error.message());
    if (is_parsing_head) head_bytes_ += step_.consumed;
    step_.request_done = is_done();
    return step_;
  }

  const Http1RequestHead& head() const { return head_; }

 private:
  void on_request_impl(http::verb, BeastStringView method, BeastStringView target, int version,
                       error_code&) override {
    head_.method = std::string(FromBeast(method));
    head_.target = std::string(FromBeast(target));
    head_.is_http10 = version == 10;
  }

  void on_field_impl(http::field field, BeastStringView name, BeastStringView text,
                     error_code& error) override {
    if (is_header_done()) return;  // Ignore trailers.
    const absl::string_view value = FromBeast(text);
    // Reject unknown transfer codings and repeated Content-Length values. Beast would accept both.
    if (field == http::field::transfer_encoding && !absl::EqualsIgnoreCase(value, "chunked")) {
      error = http::error::bad_transfer_encoding;
    } else if (field == http::field::content_length &&
               (has_content_length_ || absl::StrContains(value, ','))) {
      error = http::error::multiple_content_length;
    } else if (field == http::field::host && has_host_) {
      error = http::error::bad_field;  // RFC 9112, section 3.2.
    }
    if (field == http::field::content_length) has_content_length_ = true;
    if (field == http::field::host) has_host_ = true;
    head_.headers.Add(absl::AsciiStrToLower(FromBeast(name)), value);
  }

  void on_header_impl(error_code&) override {
    head_.keep_alive = keep_alive();
    step_.head_ready = true;
  }

  size_t on_body_impl(BeastStringView body, error_code&) override {
    step_.body = FromBeast(body);
    return body.size();
  }

  size_t on_chunk_body_impl(uint64_t, BeastStringView body, error_code& error) override {
    return on_body_impl(body, error);
  }

  void on_response_impl(int, BeastStringView, int, error_code&) override {}
  void on_body_init_impl(const boost::optional<uint64_t>&, error_code&) override {}
  void on_chunk_header_impl(uint64_t, BeastStringView, error_code&) override {}
#if BOOST_VERSION >= 109000
  void on_trailer_field_impl(http::field, BeastStringView, BeastStringView, error_code&) override {}
#endif
  void on_finish_impl(error_code&) override {}

  const size_t max_header_bytes_;
  Http1RequestHead head_;
  size_t head_bytes_ = 0;  // Bytes of the request line and headers consumed so far.
  bool has_content_length_ = false;
  bool has_host_ = false;
  Step step_;
};

Http1Parser::Http1Parser(size_t max_header_bytes)
    : impl_(std::make_unique<Impl>(max_header_bytes)) {}

Http1Parser::~Http1Parser() = default;

absl::StatusOr<Http1Parser::Step> Http1Parser::Parse(absl::string_view input) {
  return impl_->Parse(input);
}

const Http1RequestHead& Http1Parser::head() const {
  return impl_->head();
}

absl::string_view HttpReasonPhrase(int status) {
  return FromBeast(http::obsolete_reason(http::int_to_status(static_cast<unsigned>(status))));
}

}  // namespace synod
