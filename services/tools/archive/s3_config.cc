#include "services/tools/archive/s3_config.h"

#include <unistd.h>

#include <algorithm>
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

bool IsAlphanumericOr(absl::string_view punctuation, absl::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [punctuation](char c) {
    return absl::ascii_isalnum(c) || absl::StrContains(punctuation, c);
  });
}

std::string SettingOf(const AwsProfile& profile, const std::string& key) {
  const auto setting = profile.find(key);
  return setting == profile.end() ? "" : setting->second;
}

absl::StatusOr<std::string> MakeBucketUrl(const std::string& bucket, const std::string& region,
                                          const S3Options& options, const AwsProfile& profile) {
  std::string endpoint = options.endpoint;
  if (endpoint.empty()) {
    ASSIGN_OR_RETURN(endpoint, FindAwsEndpoint("s3", profile));
  }
  const std::string style = SettingOf(profile, "s3.addressing_style");
  bool virtual_host = options.virtual_host || style == "virtual";
  if (endpoint.empty()) {
    endpoint = AmazonEndpoint("s3", region);
    // The wildcard certificate covers one label.
    virtual_host = IsAlphanumericOr("-", bucket) && style != "path";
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
  ASSIGN_OR_RETURN(const AwsProfile profile, ReadAwsProfile());
  config.region = FirstNonempty({options.region, EnvironmentValue("AWS_REGION"),
                                 EnvironmentValue("AWS_DEFAULT_REGION"),
                                 SettingOf(profile, "region"), "us-east-1"});
  if (!IsAlphanumericOr("-_", config.region)) {
    return absl::InvalidArgumentError("the S3 region must be a name such as us-east-1");
  }
  ASSIGN_OR_RETURN(config.bucket_url,
                   MakeBucketUrl(config.bucket, config.region, options, profile));
  config.ca_file = FirstNonempty({options.ca_file, EnvironmentValue("AWS_CA_BUNDLE"),
                                  SettingOf(profile, "ca_bundle"), FindSystemCaBundle()});
  config.stall_timeout = options.stall_timeout;
  if (!std::ranges::all_of(options.sse + options.sse_kms_key_id, absl::ascii_isgraph))
    return absl::InvalidArgumentError("--s3-sse-kms-key-id must be a key's ID, alias or ARN");
  config.encryption_headers = {
      {"x-amz-server-side-encryption",
       FirstNonempty({options.sse, options.sse_kms_key_id.empty() ? "" : "aws:kms"})},
      {"x-amz-server-side-encryption-aws-kms-key-id", options.sse_kms_key_id}};
  config.credentials = std::make_shared<AwsCredentialChain>(
      AwsCredentialChain::Options{config.region, config.ca_file});
  return config;
}

}  // namespace synod::archive
