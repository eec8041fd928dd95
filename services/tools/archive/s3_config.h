// Derives the address of an S3 bucket and its credentials from the options and the standard AWS_*
// environment variables. Error messages never contain credentials.
//
// The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_S3_CONFIG_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_S3_CONFIG_H_

#include <map>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "services/tools/archive/aws_credentials.h"
#include "services/tools/archive/object_store.h"

namespace synod::archive {

inline constexpr absl::string_view kS3Scheme = "s3://";

struct S3Config {
  std::string bucket;
  std::string bucket_url;  // Does not end with a slash.
  std::string prefix;      // Empty, or ends with a slash. Not percent-encoded.
  std::string region;
  std::string ca_file;  // If empty, libcurl's default applies.
  absl::Duration stall_timeout;
  std::map<std::string, std::string> encryption_headers;  // Sent when an object is created.
  std::shared_ptr<AwsCredentialChain> credentials;
};

// Returns SSL_CERT_FILE, or else the path of the system's CA bundle, or else an empty string.
std::string FindSystemCaBundle();

// `location` is s3://BUCKET[/PREFIX]. Returns InvalidArgument if any input is malformed.
absl::StatusOr<S3Config> ResolveS3Config(absl::string_view location, const S3Options& options);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_S3_CONFIG_H_
