// A parser for HTTP/1.1 requests (RFC 9112), based on Boost.Beast. Beast is
// header-only and, unlike Node.js's http-parser, still maintained.
//
// Http1Parser rejects a request whose body length is ambiguous, because a proxy in front of the
// server could disagree with the server about where the request ends (request smuggling; RFC 9112,
// section 11.2).
//
// Not thread-safe.
#ifndef SYNOD_COMMON_HTTP_HTTP1_PARSER_H_
#define SYNOD_COMMON_HTTP_HTTP1_PARSER_H_

#include <cstddef>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod {

// The request line and header fields of a request.
struct Http1RequestHead {
  std::string method;
  std::string target;
  HeaderList headers;  // Names are lowercase.
  bool is_http10 = false;
  bool keep_alive = false;
};

// Parses a single request. Trailers are discarded.
class Http1Parser {
 public:
  // The outcome of one call to Parse().
  struct Step {
    size_t consumed = 0;        // Bytes consumed. Zero if the parser needs more input.
    bool head_ready = false;    // Set when head() becomes available.
    absl::string_view body;     // The next part of the body. Points into the input.
    bool request_done = false;  // The request is complete. Do not call Parse() again.
  };

  // `max_header_bytes` limits the size of the request head. The same limit applies separately to
  // each chunk header and to the trailers.
  explicit Http1Parser(size_t max_header_bytes);
  ~Http1Parser();

  // Parses a prefix of `input`. Any bytes that the previous call did not consume must be passed
  // again at the start of `input`. Returns ResourceExhausted if `max_header_bytes` is exceeded, and
  // InvalidArgument if the request is malformed. The parser must not be used after an error.
  absl::StatusOr<Step> Parse(absl::string_view input);

  const Http1RequestHead& head() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

// Returns the reason phrase of a status code, such as "Not Found" for 404.
absl::string_view HttpReasonPhrase(int status);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP1_PARSER_H_
