// Encodes and signs the requests to S3 and STS, and parses their responses.
//
// The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_REQUEST_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_REQUEST_H_

#include <boost/property_tree/ptree.hpp>
#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/tools/archive/aws_credentials.h"

namespace synod::archive {

using AwsHeaders = std::map<std::string, std::string>;  // The names are in lowercase.

struct AwsRequest {
  std::string method;
  std::string url;  // Encoded with UriEncode(), and with sorted query parameters.
  absl::string_view body = {};
  AwsHeaders headers = {};  // Empty values are omitted.
};

// Returns the canonical encoding of Signature Version 4.
std::string UriEncode(absl::string_view text, bool keep_slashes = false);

// Returns all headers to send. `service` is "s3" or "sts".
AwsHeaders SignedHeaders(const AwsRequest& request, const std::string& region,
                         absl::string_view service, const AwsCredentials& credentials);

using XmlTree = boost::property_tree::ptree;

// The limit on the nesting of XML and JSON responses.
inline constexpr int kMaxResponseDepth = 64;

// Returns an empty tree if `text` is not XML, and FailedPrecondition if it is nested too deeply.
absl::StatusOr<XmlTree> ParseXml(const std::string& text);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_REQUEST_H_
