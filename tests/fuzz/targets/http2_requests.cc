// Fuzzes the HTTP/2 server used by nodes and the balancer, including framing, request header
// validation and gRPC calls. The first byte of the input selects how the client behaves (see
// RemoteBehavior). "/e/E" is the path of a gRPC echo method.
#include <nghttp2/nghttp2.h>

#include "absl/strings/str_cat.h"
#include "tests/fuzz/served_client.h"
#include "tests/fuzz/target.h"
#include "tests/support/http2/frame_bytes.h"

namespace synod::fuzz {
namespace http2_requests {

using test::ClientPreface;
using test::Frame;
using test::GrpcData;
using test::GrpcRequest;
using test::HeaderBlock;
using test::kEndHeaders;
using test::kEndStream;

void Run(absl::string_view input) {
  ServeConnection(input);
}

std::vector<std::string> Seeds() {
  const std::string call = absl::StrCat(GrpcRequest(1, "/e/E"), GrpcData(1, kEndStream, "message"));
  const std::string health_request =
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, 3,
            HeaderBlock({{":method", "GET"}, {":scheme", "http"}, {":path", "/health?a=%20"}}));
  const std::string reset = Frame(NGHTTP2_RST_STREAM, 0, 1, absl::string_view("\0\0\0\x08", 4));
  const std::string trailers =
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, 1, HeaderBlock({{"checksum", "7"}}));
  const std::string slow_client(1, '\x19');  // sends one byte per second, then stays connected
  const std::string non_reading_client(1, '\x1c');  // never reads, and stays connected
  const std::string fast_client(1, '\0');
  return {
      absl::StrCat(fast_client, ClientPreface(), call, health_request),
      absl::StrCat(fast_client, ClientPreface(), GrpcRequest(1, "/e/E"), GrpcData(1, 0, "a"),
                   trailers),
      absl::StrCat(fast_client, ClientPreface(), GrpcRequest(1, "/e/E"), GrpcData(1, 0, "a"),
                   reset),
      absl::StrCat(fast_client, ClientPreface(), Frame(NGHTTP2_PING, 0, 0, "12345678"),
                   Frame(NGHTTP2_WINDOW_UPDATE, 0, 0, absl::string_view("\0\1\0\0", 4)),
                   Frame(NGHTTP2_GOAWAY, 0, 0, absl::string_view("\0\0\0\0\0\0\0\0", 8))),
      absl::StrCat(slow_client, ClientPreface(), call),
      absl::StrCat(non_reading_client, ClientPreface(), call),
  };
}

}  // namespace http2_requests

const Target kHttp2Requests{"http2_requests", http2_requests::Run, http2_requests::Seeds};

}  // namespace synod::fuzz
