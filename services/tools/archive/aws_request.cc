#include "services/tools/archive/aws_request.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <boost/property_tree/xml_parser.hpp>
#include <optional>
#include <sstream>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"

namespace synod::archive {
namespace {

// Returns an empty string if the system's policy disables the algorithm.
std::string PayloadDigest(const EVP_MD* algorithm, absl::string_view payload) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  if (EVP_Digest(payload.data(), payload.size(), digest, &size, algorithm, nullptr) != 1) return "";
  return {digest, digest + size};
}

std::string HexSha256(absl::string_view text) {
  return absl::BytesToHexString(PayloadDigest(EVP_sha256(), text));
}

std::string HmacSha256(absl::string_view key, absl::string_view text) {
  unsigned char mac[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
       reinterpret_cast<const unsigned char*>(text.data()), text.size(), mac, &size);
  return {mac, mac + size};
}

// Removes the start of `text` through the first `end`, or all of it if there is none.
void SkipThrough(absl::string_view& text, absl::string_view end) {
  const size_t position = text.find(end);
  text.remove_prefix(position == absl::string_view::npos ? text.size() : position + end.size());
}

// Removes the remainder of a start tag. Returns false if the element is empty, like <a/>.
bool SkipStartTag(absl::string_view& text) {
  constexpr char kSpace[] = " \t\r\n";
  // A quote starts a value only after an equals sign, and the element's name may contain both.
  text = absl::ClippedSubstr(text, text.find_first_of(" \t\r\n/>?"));
  while (true) {
    text = absl::ClippedSubstr(text, text.find_first_of("=/>"));
    if (absl::ConsumePrefix(&text, "/>")) return false;
    if (!absl::ConsumePrefix(&text, "=")) return true;
    text = absl::ClippedSubstr(text, text.find_first_not_of(kSpace));
    if (text.empty()) return true;
    const absl::string_view quote = text.substr(0, 1);
    text.remove_prefix(1);
    SkipThrough(text, quote);
  }
}

// Boost's parser recurses once per level and has no limit, so this function splits the text in the
// same way first. Returns nothing if the text has a declaration such as a DOCTYPE, as HTML does.
std::optional<int> MeasureXmlDepth(absl::string_view text) {
  int depth = 0;
  int max_depth = 0;
  for (SkipThrough(text, "<"); !text.empty(); SkipThrough(text, "<")) {
    if (absl::ConsumePrefix(&text, "!--")) {
      SkipThrough(text, "-->");
    } else if (absl::ConsumePrefix(&text, "![CDATA[")) {
      SkipThrough(text, "]]>");
    } else if (absl::ConsumePrefix(&text, "!")) {
      return std::nullopt;
    } else if (absl::ConsumePrefix(&text, "?")) {
      SkipThrough(text, "?>");
    } else if (absl::ConsumePrefix(&text, "/")) {
      SkipThrough(text, ">");
      --depth;
    } else if (SkipStartTag(text)) {
      max_depth = std::max(max_depth, ++depth);
    }
  }
  return max_depth;
}

}  // namespace

absl::StatusOr<XmlTree> ParseXml(const std::string& text) {
  const std::optional<int> depth = MeasureXmlDepth(text);
  if (!depth) return XmlTree();
  if (*depth > kMaxResponseDepth) {
    return absl::FailedPreconditionError(absl::StrCat("the response is nested too deeply (", *depth,
                                                      " levels, limit ", kMaxResponseDepth, ")"));
  }
  XmlTree tree;
  std::istringstream stream(text);
  try {
    boost::property_tree::read_xml(stream, tree);
  } catch (const boost::property_tree::xml_parser_error&) {
    tree.clear();
  }
  return tree;
}

std::string UriEncode(absl::string_view text, bool keep_slashes) {
  std::string encoded;
  for (const char c : text) {
    const bool is_unreserved = absl::ascii_isalnum(c) || absl::StrContains("-_.~", c);
    if (is_unreserved || (keep_slashes && c == '/')) {
      encoded += c;
    } else {
      absl::StrAppendFormat(&encoded, "%%%02X", static_cast<uint8_t>(c));
    }
  }
  return encoded;
}

// Implements Signature Version 4 (Amazon S3 API Reference, "Signature Calculations for the
// Authorization Header"). CURLOPT_AWS_SIGV4 is not used, because libcurl 8.14 computes a wrong
// signature if the query contains an encoded '+', which continuation tokens may.
AwsHeaders SignedHeaders(const AwsRequest& request, const std::string& region,
                         absl::string_view service, const AwsCredentials& credentials) {
  using Halves = std::pair<std::string, std::string>;
  const auto [scheme, address] = Halves(absl::StrSplit(request.url, absl::MaxSplits("://", 1)));
  const auto [host, target] = Halves(absl::StrSplit(address, absl::MaxSplits('/', 1)));
  const auto [path, query] = Halves(absl::StrSplit(target, '?'));
  const std::string time = absl::FormatTime("%Y%m%dT%H%M%SZ", absl::Now(), absl::UTCTimeZone());
  const std::string body_hash = HexSha256(request.body);
  AwsHeaders headers = {{"host", host},
                        {"x-amz-content-sha256", body_hash},
                        {"x-amz-date", time},
                        {"x-amz-security-token", credentials.session_token}};
  headers.insert(request.headers.begin(), request.headers.end());
  if (request.method == "PUT") {  // Buckets with Object Lock require this header.
    headers["content-md5"] = absl::Base64Escape(PayloadDigest(EVP_md5(), request.body));
  }
  std::erase_if(headers, [](const auto& header) { return header.second.empty(); });

  std::string canonical = absl::StrCat(request.method, "\n/", path, "\n", query, "\n");
  std::string names;
  for (const auto& [name, value] : headers) {
    absl::StrAppend(&canonical, name, ":", value, "\n");
    absl::StrAppend(&names, names.empty() ? "" : ";", name);
  }
  absl::StrAppend(&canonical, "\n", names, "\n", body_hash);
  const std::string scope =
      absl::StrCat(time.substr(0, time.find('T')), "/", region, "/", service, "/aws4_request");
  std::string key = "AWS4" + credentials.secret_access_key;
  for (const absl::string_view part : absl::StrSplit(scope, '/')) key = HmacSha256(key, part);
  const std::string signature = HmacSha256(
      key, absl::StrCat("AWS4-HMAC-SHA256\n", time, "\n", scope, "\n", HexSha256(canonical)));
  headers["authorization"] =
      absl::StrCat("AWS4-HMAC-SHA256 Credential=", credentials.access_key_id, "/", scope,
                   ", SignedHeaders=", names, ", Signature=", absl::BytesToHexString(signature));
  return headers;
}

}  // namespace synod::archive
