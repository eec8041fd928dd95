// Finds AWS credentials as the AWS SDKs do ("Standardized credential providers" in the AWS SDKs and
// Tools Reference Guide), and renews them. Debian 12 has no SDK for C++. The first source that is
// configured decides, even if it fails:
//
//   1. AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
//   2. A role, from the profile's role_arn, or from AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN
//   3. The profile's keys or credential_process
//   4. The container's endpoint (ECS and EKS Pod Identity)
//   5. The instance metadata service
//
// Error messages never contain credentials. Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_CREDENTIALS_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_CREDENTIALS_H_

#include <initializer_list>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"

namespace synod::archive {

// Strips whitespace, because a variable that comes from a file often ends with a newline.
std::string EnvironmentValue(const char* name);
std::string FirstNonempty(std::initializer_list<std::string> values);

// Returns the settings of a profile in ~/.aws/config and ~/.aws/credentials, or none if it does not
// exist. An empty name selects AWS_PROFILE. Fails if one of the files cannot be read.
using AwsProfile = std::map<std::string, std::string>;
absl::StatusOr<AwsProfile> ReadAwsProfile(std::string name = "");

// Returns the URL that the variables or `profile` configure for `service`, such as "s3", or an
// empty string for AmazonEndpoint(). Fails if a setting that selects an endpoint cannot be honored.
absl::StatusOr<std::string> FindAwsEndpoint(const std::string& service, AwsProfile profile);
std::string AmazonEndpoint(absl::string_view service, absl::string_view region);

// Returns whether the container's token may be sent to `url`, and credentials taken from it. Plain
// HTTP is allowed only for loopback and link-local addresses, which include those of ECS and EKS.
bool IsAllowedContainerUrl(const std::string& url);

struct AwsCredentials {
  std::string access_key_id;
  std::string secret_access_key;
  std::string session_token;  // May be empty.
  // Unset for keys in a variable or a file. They are not cached, so a new file applies at once.
  std::optional<absl::Time> expiry = {};

  // Removes the credentials from a server's error message.
  std::string Redact(absl::string_view text) const;
};

class AwsCredentialChain {
 public:
  struct Options {  // For the requests to STS.
    std::string region;
    std::string ca_file;
  };

  explicit AwsCredentialChain(Options options) : options_(std::move(options)) {}

  // Returns the current credentials, and blocks if they are due for renewal. If that fails, the old
  // ones are used until they expire. Returns Unavailable if the source cannot be reached, and
  // FailedPrecondition for any other error.
  absl::StatusOr<AwsCredentials> Get();

  // Makes the next Get() renew the credentials. Returns false if none are cached.
  bool Invalidate();

 private:
  const Options options_;
  absl::Mutex mutex_;
  AwsCredentials cached_ ABSL_GUARDED_BY(mutex_);
  absl::Time renewal_time_ ABSL_GUARDED_BY(mutex_) = absl::InfinitePast();
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AWS_CREDENTIALS_H_
