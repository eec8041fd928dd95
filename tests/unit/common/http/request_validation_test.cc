#include "common/http/request_validation.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

namespace synod {
namespace {

using Fields = std::vector<std::pair<std::string, std::string>>;

HeaderList MakeHeaderList(const Fields& fields) {
  HeaderList headers;
  for (const auto& [name, value] : fields) headers.Add(name, value);
  return headers;
}

const Fields kValidPseudoHeaders = {{":method", "POST"}, {":scheme", "http"}, {":path", "/a.B/C"}};

HeaderList RequestWith(const std::string& name, const std::string& value) {
  Fields fields = kValidPseudoHeaders;
  fields.emplace_back(name, value);
  return MakeHeaderList(fields);
}

TEST(RequestValidationTest, AllowsAnyAuthority) {
  for (const char* authority :
       {"#initially=[127.0.0.1:2379]", "a b", "x/y", "", " ", "h:1,h:2", "\xc3\xa9", "%2Fsocket"}) {
    EXPECT_TRUE(AreValidRequestHeaders(RequestWith(":authority", authority))) << authority;
  }
  EXPECT_TRUE(AreValidRequestHeaders(MakeHeaderList(kValidPseudoHeaders))) << "without :authority";
}

TEST(RequestValidationTest, AllowsValidMetadata) {
  const Fields valid_fields = {{"x", ""},         {"x", " a "},         {"x", "\ta"},
                               {"x", "\xc3\xa9"}, {"te", "trailers"},   {"te", "Trailers"},
                               {"host", "a b"},   {"x-data-bin", "/w"}, {"content-length", "0"}};
  for (const auto& [name, value] : valid_fields) {
    EXPECT_TRUE(AreValidRequestHeaders(RequestWith(name, value))) << name << ": " << value;
    EXPECT_TRUE(AreValidTrailers(MakeHeaderList({{name, value}}))) << name << ": " << value;
  }
}

TEST(RequestValidationTest, RejectsInvalidFields) {
  const Fields invalid_fields = {{"x", "a\nb"},
                                 {"x", "a\r"},
                                 {"x", std::string("a\0b", 3)},
                                 {"x", "\x1b[2J"},
                                 {"x", "\x7f"},
                                 {"X", "a"},
                                 {"x y", "a"},
                                 {"x\n", "a"},
                                 {"", "a"},
                                 {"connection", "close"},
                                 {"keep-alive", "5"},
                                 {"proxy-connection", "close"},
                                 {"transfer-encoding", "chunked"},
                                 {"upgrade", "h2c"},
                                 {"te", "gzip"},
                                 {"content-length", "-1"},
                                 {"content-length", "1, 1"},
                                 {":status", "200"},
                                 {":protocol", "websocket"},
                                 {":", "a"}};
  for (const auto& [name, value] : invalid_fields) {
    EXPECT_FALSE(AreValidRequestHeaders(RequestWith(name, value))) << name << ": " << value;
    EXPECT_FALSE(AreValidTrailers(MakeHeaderList({{name, value}}))) << name << ": " << value;
  }
  EXPECT_FALSE(AreValidRequestHeaders(RequestWith(":authority", "a\nb")));
  EXPECT_FALSE(AreValidTrailers(MakeHeaderList({{":authority", "a"}})));
}

TEST(RequestValidationTest, RequiresEachPseudoHeaderOnceBeforeRegularHeaders) {
  EXPECT_FALSE(AreValidRequestHeaders(HeaderList()));
  for (size_t i = 0; i < kValidPseudoHeaders.size(); ++i) {
    Fields fields = kValidPseudoHeaders;
    fields.push_back(kValidPseudoHeaders[i]);
    EXPECT_FALSE(AreValidRequestHeaders(MakeHeaderList(fields)))
        << kValidPseudoHeaders[i].first << " twice";
    fields = kValidPseudoHeaders;
    fields.erase(fields.begin() + static_cast<ptrdiff_t>(i));
    EXPECT_FALSE(AreValidRequestHeaders(MakeHeaderList(fields)))
        << "without " << kValidPseudoHeaders[i].first;
    fields.emplace_back("x", "a");
    fields.push_back(kValidPseudoHeaders[i]);
    EXPECT_FALSE(AreValidRequestHeaders(MakeHeaderList(fields)))
        << kValidPseudoHeaders[i].first << " after a regular header";
  }
  for (const char* path : {"", "a", "/a b", "/a\n"}) {
    EXPECT_FALSE(AreValidRequestHeaders(
        MakeHeaderList({{":method", "POST"}, {":scheme", "http"}, {":path", path}})))
        << path;
  }
  EXPECT_TRUE(
      AreValidRequestHeaders(MakeHeaderList({{":method", "CONNECT"}, {":authority", "a:1"}})));
  EXPECT_FALSE(AreValidRequestHeaders(MakeHeaderList({{":method", "CONNECT"}, {":path", "/"}})));
}

TEST(RequestValidationTest, ChecksEveryByteOfLongValue) {
  for (int byte = 0; byte < 256; ++byte) {
    const bool is_allowed = byte == '\t' || (byte >= ' ' && byte != 0x7f);
    for (size_t position = 0; position < 19; ++position) {
      std::string value(19, 'v');
      value[position] = static_cast<char>(byte);
      ASSERT_EQ(AreValidRequestHeaders(RequestWith("name", value)), is_allowed)
          << "byte " << byte << " at position " << position;
    }
  }
}

}  // namespace
}  // namespace synod
