#include "common/http/server/proxy_protocol.h"

#include <gtest/gtest.h>

#include <boost/algorithm/hex.hpp>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/random.h"

namespace synod {
namespace {

std::string BinaryProxyHeader(absl::string_view hex) {
  return boost::algorithm::unhex(absl::StrCat("0d0a0d0a000d0a515549540a", hex));
}

std::vector<std::pair<std::string, std::string>> ValidProxyHeaders() {
  return {
      {"PROXY TCP4 192.0.2.7 192.0.2.1 40000 443\r\n", "192.0.2.7:40000"},
      {"PROXY TCP6 2001:db8::7 ::1 1 443\r\n", "[2001:db8::7]:1"},
      {"PROXY TCP6 ::ffff:192.0.2.7 ::1 1 443\r\n", "192.0.2.7:1"},
      {"PROXY UNKNOWN\r\n", ""},
      {"PROXY UNKNOWN a b c\r\n", ""},
      {BinaryProxyHeader("2111000cc0000207c00002019c4001bb"), "192.0.2.7:40000"},
      {BinaryProxyHeader("21110010c0000207c00002019c4001bb04000100"), "192.0.2.7:40000"},
      {BinaryProxyHeader("2121002420010db8000000000000000000000007" + std::string(32, '0') +
                         "00010002"),
       "[2001:db8::7]:1"},
      {BinaryProxyHeader("20000000"), ""},
      {BinaryProxyHeader("2011000cc0000207c00002019c4001bb"), ""},
  };
}

TEST(ProxyProtocolTest, ParsesHeaderOnceItIsComplete) {
  for (const auto& [bytes, client] : ValidProxyHeaders()) {
    for (size_t size = 0; size < bytes.size(); ++size)
      ASSERT_FALSE(ParseProxyHeader(bytes.substr(0, size)).value().has_value()) << client;
    const ProxyHeader header =
        ParseProxyHeader(bytes + "PRI *\r\n").value().value_or(ProxyHeader());
    EXPECT_EQ(header.size, bytes.size());
    EXPECT_EQ(header.client, client);
  }
}

TEST(ProxyProtocolTest, RejectsMalformedHeaders) {
  for (const std::string& bytes :
       {std::string("PRI * HTTP/2.0"), std::string("\x16\x03\x01"), std::string("PROXY \r\n"),
        std::string("PROXY \n"), "PROXY " + std::string(101, 'x'),
        std::string("PROXY TCP4 192.0.2.7 192.0.2.1 1 2\n"),
        std::string("PROXY TCP4 ::1 ::1 1 2\r\n"), std::string("PROXY TCP4 host 192.0.2.1 1 2\r\n"),
        std::string("PROXY TCP4 192.0.2.7 192.0.2.1 65536 2\r\n"),
        std::string("PROXY TCP4 192.0.2.7 192.0.2.1 +1 2\r\n"),
        std::string("PROXY TCP4 192.0.2.7 192.0.2.1 1\r\n"), BinaryProxyHeader("11110000"),
        BinaryProxyHeader("22110000"), BinaryProxyHeader("21410000"), BinaryProxyHeader("2111ffff"),
        BinaryProxyHeader("21110004c0000207")}) {
    EXPECT_TRUE(absl::IsInvalidArgument(ParseProxyHeader(bytes).status())) << absl::CEscape(bytes);
  }
}

TEST(ProxyProtocolTest, MutatedHeaderNeverClaimsMoreThanItsBytes) {
  Random random(1);
  const auto headers = ValidProxyHeaders();
  for (int i = 0; i < 20'000; ++i) {
    std::string bytes = headers[random.Below(headers.size())].first;
    bytes[random.Below(bytes.size())] = static_cast<char>(random.Next());
    const auto header = ParseProxyHeader(bytes).value_or(std::nullopt);
    ASSERT_LE(header.value_or(ProxyHeader()).size, bytes.size()) << absl::CEscape(bytes);
  }
}

}  // namespace
}  // namespace synod
