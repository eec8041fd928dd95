#include "common/http/http1_parser.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod {
namespace {

constexpr size_t kMaxHeaderBytes = 8 << 10;

// Feeds `input` to a parser in pieces of `piece_bytes`. Returns a string of the form
// "head|body|remaining input". Returns the name of the status code if parsing fails, or
// "incomplete" if the input ends before the request does.
std::string ParseInPieces(absl::string_view input, size_t piece_bytes) {
  Http1Parser parser(kMaxHeaderBytes);
  std::string parsed;
  size_t consumed = 0;
  for (size_t available_bytes = piece_bytes;;) {
    const auto step = parser.Parse(input.substr(consumed, available_bytes - consumed));
    if (!step.ok()) return absl::StatusCodeToString(step.status().code());
    consumed += step->consumed;
    if (step->head_ready) {
      const Http1RequestHead& head = parser.head();
      absl::StrAppend(&parsed, head.method, " ", head.target, head.keep_alive ? "" : " close");
      for (size_t i = 0; i < head.headers.size(); ++i) {
        absl::StrAppend(&parsed, " ", head.headers.name(i), "=", head.headers.value(i));
      }
      parsed += "|";
    }
    absl::StrAppend(&parsed, step->body);
    if (step->request_done) return absl::StrCat(parsed, "|", input.substr(consumed));
    if (step->consumed > 0 && consumed < std::min(available_bytes, input.size())) continue;
    if (available_bytes >= input.size()) return "incomplete";
    available_bytes += piece_bytes;
  }
}

void ExpectParse(const std::string& input, const std::string& expected) {
  for (const size_t piece_bytes : {1, 2, 3, 5, 7, 16, 1000, 1 << 20}) {
    EXPECT_EQ(ParseInPieces(input, piece_bytes), expected)
        << "in pieces of " << piece_bytes << " bytes: " << input.substr(0, 100);
  }
}

constexpr char kChunkedHead[] = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";

TEST(Http1ParserTest, StopsAtEndOfRequest) {
  ExpectParse("GET /a?b HTTP/1.1\r\nHost:  x \r\n\r\nGET", "GET /a?b host=x||GET");
  ExpectParse("GET / HTTP/1.1\r\n\r\n", "GET /||");
  ExpectParse("GET / HTTP/1.0\r\n\r\n", "GET / close||");
  ExpectParse("GET / HTTP/1.1\r\nConnection: close\r\n\r\n", "GET / close connection=close||");
  ExpectParse("PUT / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabcd", "PUT / content-length=3|abc|d");
}

TEST(Http1ParserTest, DecodesChunksAndDiscardsTrailers) {
  for (const char* trailers : {"", "a: b\r\nc: d\r\n"}) {
    ExpectParse(absl::StrCat(kChunkedHead, "2;x=y\r\nab\r\n1\r\nc\r\n0\r\n", trailers, "\r\nGET"),
                "POST / transfer-encoding=chunked|abc|GET");
  }
}

TEST(Http1ParserTest, AcceptsEmptyChunkedBody) {
  ExpectParse(absl::StrCat(kChunkedHead, "0\r\n\r\n"), "POST / transfer-encoding=chunked||");
}

TEST(Http1ParserTest, DoesNotLimitBodySize) {
  const std::string body(4 << 20, 'x');
  const std::string parsed = ParseInPieces(
      absl::StrCat("PUT / HTTP/1.1\r\ncontent-length: ", body.size(), "\r\n\r\n", body), 64 << 10);
  EXPECT_TRUE(parsed.ends_with("|" + body + "|"));
}

TEST(Http1ParserTest, RejectsAmbiguousBodyLength) {
  for (const char* fields :
       {"content-length: 1\r\ncontent-length: 1", "content-length: 1, 1", "content-length: +1",
        "content-length: 99999999999999999999", "content-length : 1",
        "content-length: 1\r\ntransfer-encoding: chunked",
        "transfer-encoding: chunked\r\ncontent-length: 1", "transfer-encoding: gzip",
        "transfer-encoding: chunked, identity"}) {
    ExpectParse(absl::StrCat("POST / HTTP/1.1\r\n", fields, "\r\n\r\n0\r\n\r\n"),
                "INVALID_ARGUMENT");
  }
}

TEST(Http1ParserTest, RejectsMalformedInput) {
  ExpectParse("\x16\x03\x01", "INVALID_ARGUMENT");  // The start of a TLS handshake.
  ExpectParse("GET / HTTP/1.1\r\nhost: a\r\nhost: b\r\n\r\n", "INVALID_ARGUMENT");
  ExpectParse("GET / HTTP/3.0\r\n\r\n", "INVALID_ARGUMENT");
  ExpectParse("GET / HTTP/1.1\r\na: b\nc: d\r\n\r\n", "INVALID_ARGUMENT");
  ExpectParse(absl::StrCat(kChunkedHead, "x\r\n"), "INVALID_ARGUMENT");
  ExpectParse(absl::StrCat(kChunkedHead, "1\r\nabc0\r\n\r\n"), "INVALID_ARGUMENT");
  ExpectParse(absl::StrCat(kChunkedHead, "10000000000000000\r\n"), "INVALID_ARGUMENT");
}

TEST(Http1ParserTest, RejectsOversizedHeadOrChunkExtensionOrTrailers) {
  const std::string filler(2 * kMaxHeaderBytes, 'x');
  std::string many_fields;
  while (many_fields.size() <= kMaxHeaderBytes) many_fields += "a: b\r\n";
  for (const std::string& input :
       {"GET /" + filler, "GET / HTTP/1.1\r\na: " + filler,
        "GET / HTTP/1.1\r\n" + many_fields + "\r\n",
        "GET / HTTP/1.1\r\na: b\r\n " + filler.substr(0, 5000) + "\r\n\r\n",  // A folded line.
        kChunkedHead + ("0\r\n" + many_fields + "\r\n")}) {
    ExpectParse(input, "RESOURCE_EXHAUSTED");
  }
  // Recent versions of Beast have a lower limit of their own.
  EXPECT_THAT(ParseInPieces(kChunkedHead + ("1;" + filler), 16),
              ::testing::AnyOf("RESOURCE_EXHAUSTED", "INVALID_ARGUMENT"));
}

}  // namespace
}  // namespace synod
