// A client that speaks HTTP/1.1, or anything else that is not HTTP/2. What it hears are answers,
// the last one perhaps in part.
#include <http_parser.h>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "tests/fuzz/served_client.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

void Run(absl::string_view input) {
  const std::string received = Serve(input);
  if (received.empty() || absl::StartsWith(input.substr(1), "PRI")) return;  // HTTP/2
  if (absl::StrContains(input, "HEAD")) return;  // announces a body that does not follow
  http_parser parser;
  http_parser_init(&parser, HTTP_RESPONSE);
  http_parser_settings settings;
  http_parser_settings_init(&settings);
  http_parser_execute(&parser, &settings, received.data(), received.size());
  SYNOD_CHECK(HTTP_PARSER_ERRNO(&parser) == HPE_OK)
      << http_errno_name(HTTP_PARSER_ERRNO(&parser)) << ": " << received;
}

std::vector<std::string> Seeds() {
  const std::string fast(1, '\0');
  const std::string slow(1, '\x19');  // a byte each second, and stays
  const std::string get = "GET /health?serializable=true&a=%41+b HTTP/1.1\r\nhost: a\r\n\r\n";
  return {
      fast + get,
      slow + get,
      fast + "HEAD / HTTP/1.0\r\n\r\n",
      fast + "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
      fast + get + get,
      fast +
          "POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 14\r\n\r\n{\"key\":\"Zm9v\"}" +
          get,
      fast +
          "POST /v3/watch HTTP/1.1\r\nconnection: close\r\ncontent-length: 46\r\n\r\n"
          "{\"create_request\":{}} {\"cancelRequest\":{}} {\"a\"",
      fast + "DELETE /a HTTP/1.1\r\ncontent-length: 3\r\nexpect: 100-continue\r\n\r\nabc",
  };
}

}  // namespace

const Target kHttp1Requests{"http1_requests", Run, Seeds};

}  // namespace synod::fuzz
