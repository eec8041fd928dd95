// Sends arbitrary bytes to an HTTP server, and checks that the responses are well-formed HTTP/1.1.
// The last response may be incomplete.
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "tests/fuzz/served_client.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace http1_requests {

void Run(absl::string_view input) {
  const std::string received = ServeConnection(input);
  if (received.empty() || absl::StartsWith(input.substr(1), "PRI")) return;  // The HTTP/2 preface.
  if (absl::StrContains(input, "HEAD")) return;  // HEAD responses omit the body.
  namespace http = boost::beast::http;
  for (boost::asio::const_buffer rest(received.data(), received.size()); rest.size() > 0;) {
    http::response_parser<http::string_body> parser;
    parser.eager(true);
    boost::beast::error_code error;
    rest += parser.put(rest, error);
    SYNOD_CHECK(!error || error == http::error::need_more) << error.message() << ": " << received;
    if (!parser.is_done()) break;
  }
}

std::vector<std::string> Seeds() {
  const std::string fast_client(1, '\0');    // The first byte selects the client's behavior.
  const std::string slow_client(1, '\x19');  // Sends one byte per second and stays connected.
  const std::string get_request =
      "GET /health?serializable=true&a=%41+b HTTP/1.1\r\nhost: a\r\n\r\n";
  return {
      fast_client + get_request,
      slow_client + get_request,
      fast_client + "HEAD / HTTP/1.0\r\n\r\n",
      fast_client +
          "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
      fast_client + get_request + get_request,
      fast_client +
          "POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 14\r\n\r\n{\"key\":\"Zm9v\"}" +
          get_request,
      fast_client +
          "POST /v3/watch HTTP/1.1\r\nconnection: close\r\ncontent-length: 46\r\n\r\n"
          "{\"create_request\":{}} {\"cancelRequest\":{}} {\"a\"",
      fast_client + "DELETE /a HTTP/1.1\r\ncontent-length: 3\r\nexpect: 100-continue\r\n\r\nabc",
  };
}

}  // namespace http1_requests

const Target kHttp1Requests{"http1_requests", http1_requests::Run, http1_requests::Seeds};

}  // namespace synod::fuzz
