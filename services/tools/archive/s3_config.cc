#include "services/tools/archive/s3_config.h"

#include <unistd.h>

#include <algorithm>
#include <boost/property_tree/ini_parser.hpp>
#include <cstdlib>
#include <initializer_list>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"

namespace synod::archive {
namespace {

// Strips whitespace, because a variable that comes from a file often ends with a newline.
std::string EnvironmentValue(const char* name) {
  return std::string(absl::StripAsciiWhitespace(absl::NullSafeStringView(std::getenv(name))));
}

std::string FirstNonempty(std::initializer_list<std::string> values) {
  for (const std::string& value : values) {
    if (!value.empty()) return value;
  }
  return "";
}

bool IsAlphanumericOr(absl::string_view punctuation, absl::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [punctuation](char c) {
    return absl::ascii_isalnum(c) || absl::StrContains(punctuation, c);
  });
}

absl::StatusOr<std::string> MakeBucketUrl(const std::string& bucket, const std::string& region,
                                          const S3Options& options) {
  std::string endpoint = FirstNonempty({options.endpoint, EnvironmentValue("AWS_ENDPOINT_URL_S3"),
                                        EnvironmentValue("AWS_ENDPOINT_URL")});
  bool virtual_host = options.virtual_host;
  if (endpoint.empty()) {
    endpoint = absl::StrCat("https://s3.", region, ".amazonaws.com",
                            absl::StartsWith(region, "cn-") ? ".cn" : "");
    virtual_host = IsAlphanumericOr("-", bucket);  // The wildcard certificate covers one label.
  }
  const auto [scheme, address] = std::pair<absl::string_view, absl::string_view>(
      absl::StrSplit(absl::StripSuffix(endpoint, "/"), absl::MaxSplits("://", 1)));
  if ((scheme != "https" && scheme != "http") || !IsAlphanumericOr("-_.:[]/", address)) {
    return absl::InvalidArgumentError(
        "the S3 endpoint must be a URL such as https://HOST:PORT, without credentials");
  }
  return virtual_host ? absl::StrCat(scheme, "://", bucket, ".", address)
                      : absl::StrCat(scheme, "://", address, "/", bucket);
}

absl::StatusOr<S3Credentials> ReadCredentialsFile(const std::string& path,
                                                  const std::string& profile) {
  boost::property_tree::ptree file;
  try {
    boost::property_tree::read_ini(path, file);
  } catch (const boost::property_tree::ini_parser_error& error) {
    // The message has the path and the line number, but none of the contents.
    return absl::FailedPreconditionError(absl::StrCat(
        "no S3 credentials: ", error.what(),
        "; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE"));
  }
  const auto section = file.find(profile);
  if (section == file.not_found()) {
    return absl::FailedPreconditionError(absl::StrCat(
        "no S3 credentials: ", path, " has no section [", profile, "]; set AWS_PROFILE"));
  }
  return S3Credentials{section->second.get("aws_access_key_id", ""),
                       section->second.get("aws_secret_access_key", ""),
                       section->second.get("aws_session_token", "")};
}

}  // namespace

// The relocatable archive contains Debian's libcurl, whose default is missing on other systems.
std::string FindSystemCaBundle() {
  if (std::string path = EnvironmentValue("SSL_CERT_FILE"); !path.empty()) return path;
  for (const char* path : {"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
                           "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}) {
    if (access(path, R_OK) == 0) return path;
  }
  return "";
}

absl::StatusOr<S3Config> ResolveS3Config(absl::string_view location, const S3Options& options) {
  const auto [bucket, prefix] = std::pair<absl::string_view, absl::string_view>(
      absl::StrSplit(absl::StripPrefix(location, kS3Scheme), absl::MaxSplits('/', 1)));
  if (!ValidateObject(bucket).ok()) {
    return absl::InvalidArgumentError("invalid bucket name; expected s3://BUCKET/PREFIX");
  }
  S3Config config;
  config.bucket = std::string(bucket);
  for (const absl::string_view segment : absl::StrSplit(prefix, '/', absl::SkipEmpty())) {
    if (segment == "." || segment == ".." || !IsUtf8(segment) ||
        std::ranges::any_of(segment, absl::ascii_iscntrl)) {
      return absl::InvalidArgumentError(
          R"(the S3 prefix must be printable UTF-8 without the segments "." and "..")");
    }
    absl::StrAppend(&config.prefix, segment, "/");
  }
  config.region = FirstNonempty({options.region, EnvironmentValue("AWS_REGION"),
                                 EnvironmentValue("AWS_DEFAULT_REGION"), "us-east-1"});
  if (!IsAlphanumericOr("-_", config.region)) {
    return absl::InvalidArgumentError("the S3 region must be a name such as us-east-1");
  }
  ASSIGN_OR_RETURN(config.bucket_url, MakeBucketUrl(config.bucket, config.region, options));
  config.ca_file =
      FirstNonempty({options.ca_file, EnvironmentValue("AWS_CA_BUNDLE"), FindSystemCaBundle()});
  config.stall_timeout = options.stall_timeout;
  return config;
}

absl::StatusOr<S3Credentials> LoadS3Credentials() {
  S3Credentials credentials = {EnvironmentValue("AWS_ACCESS_KEY_ID"),
                               EnvironmentValue("AWS_SECRET_ACCESS_KEY"),
                               EnvironmentValue("AWS_SESSION_TOKEN")};
  std::string source = "the environment";
  if (credentials.access_key_id.empty() && credentials.secret_access_key.empty()) {
    source = FirstNonempty({EnvironmentValue("AWS_SHARED_CREDENTIALS_FILE"),
                            EnvironmentValue("HOME") + "/.aws/credentials"});
    const std::string profile = FirstNonempty({EnvironmentValue("AWS_PROFILE"), "default"});
    ASSIGN_OR_RETURN(credentials, ReadCredentialsFile(source, profile));
  }
  const std::string header_values = credentials.access_key_id + credentials.session_token;
  if (credentials.access_key_id.empty() || credentials.secret_access_key.empty() ||
      !std::ranges::all_of(header_values, absl::ascii_isgraph)) {
    return absl::FailedPreconditionError(
        absl::StrCat("the S3 credentials in ", source,
                     " are incomplete or malformed; set an access key ID and a secret access key"));
  }
  return credentials;
}

}  // namespace synod::archive
