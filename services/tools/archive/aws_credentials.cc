#include "services/tools/archive/aws_credentials.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>
#include <wordexp.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>
#include <sstream>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"
#include "services/tools/archive/aws_request.h"
#include "services/tools/archive/curl_transfer.h"
#include "services/tools/archive/libcurl.h"

namespace synod::archive {
namespace {

using ChainOptions = AwsCredentialChain::Options;
using FoundCredentials = absl::StatusOr<AwsCredentials>;

constexpr size_t kMaxCredentialBytes = 1 << 20;
constexpr int kMaxRoleChainLength = 8;
constexpr absl::Duration kMaxRenewalMargin = absl::Minutes(15);
constexpr absl::Duration kMetadataTimeout = absl::Seconds(2);
constexpr absl::Duration kProviderTimeout = absl::Seconds(20);

template <class... Parts>
absl::Status CredentialError(const Parts&... parts) {
  return absl::FailedPreconditionError(absl::StrCat(parts...));
}

// INI parsers reject these files, in which indented lines hold the settings of single services.
// Their keys become SERVICE.KEY.
absl::Status ReadProfileSection(const std::string& path, const std::string& section,
                                AwsProfile& profile) {
  // The files are optional, and a service often has no access to its home directory.
  std::error_code error;
  const std::filesystem::file_status file = std::filesystem::status(path, error);
  const bool is_denied_home = error == std::errc::permission_denied &&
                              absl::StartsWith(path, EnvironmentValue("HOME") + "/.aws/");
  if (!std::filesystem::status_known(file) && !is_denied_home)
    return CredentialError(path, " cannot be read: ", error.message());
  if (!std::filesystem::is_regular_file(file)) return absl::OkStatus();
  const absl::StatusOr<std::string> text = ReadUserTextFile(path);
  if (!text.ok()) return CredentialError(path, " ", text.status().message());

  bool is_selected = false;
  size_t key_indent = std::string::npos;
  std::string outer_key;
  for (const absl::string_view line : absl::StrSplit(*text, '\n')) {
    const size_t indent = line.find_first_not_of(" \t\r");
    if (indent == std::string::npos || line[indent] == '#' || line[indent] == ';') continue;
    if (line[indent] == '[') {
      is_selected = absl::StartsWith(line.substr(indent), "[" + section + "]");
      key_indent = std::string::npos;
    } else if (is_selected) {
      auto [key, value] = SplitAssignment(line);
      absl::AsciiStrToLower(&key);
      if (indent > key_indent) {
        profile[absl::StrCat(outer_key, ".", key)] = value;
      } else {
        key_indent = indent;
        profile[outer_key = key] = value;
      }
    }
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string> ReadTokenFile(const std::string& path) {
  const absl::StatusOr<std::string> token = ReadSecretFile(path);
  if (token.ok()) return std::string(absl::StripAsciiWhitespace(*token));
  return CredentialError("cannot read a token from ", path, ": it ", token.status().message());
}

FoundCredentials CheckCredentials(AwsCredentials credentials, absl::string_view source) {
  const std::string header_values = credentials.access_key_id + credentials.session_token;
  if (!credentials.access_key_id.empty() && !credentials.secret_access_key.empty() &&
      std::ranges::all_of(header_values, absl::ascii_isgraph)) {
    return credentials;
  }
  return CredentialError("those from ", source, " are incomplete or malformed");
}

FoundCredentials CredentialsFromTree(const XmlTree& tree, absl::string_view source) {
  absl::Time expiry = absl::InfiniteFuture();
  if (const std::string text = tree.get("Expiration", "");
      !text.empty() && !absl::ParseTime(absl::RFC3339_full, text, &expiry, nullptr)) {
    return CredentialError("the Expiration from ", source, " is not an RFC 3339 time");
  }
  const std::string token = tree.get("SessionToken", tree.get("Token", ""));
  return CheckCredentials(
      {tree.get("AccessKeyId", ""), tree.get("SecretAccessKey", ""), token, expiry}, source);
}

FoundCredentials CredentialsFromJson(const std::string& text, absl::string_view source) {
  bool is_too_deep = false;
  const auto json = nlohmann::json::parse(
      text, [&](int depth, auto&&...) { return !(is_too_deep |= depth > kMaxResponseDepth); },
      /*allow_exceptions=*/false);
  if (is_too_deep) return CredentialError("the output of ", source, " is nested too deeply");
  if (!json.is_object()) return CredentialError("the output of ", source, " is not JSON");
  XmlTree tree;
  for (const auto& [name, value] : json.items()) {
    if (value.is_null()) continue;
    tree.push_back({name, XmlTree(value.is_string() ? value.get<std::string>() : value.dump())});
  }
  return CredentialsFromTree(tree, source);
}

// Reports only the code of an error response, because the message may repeat a token.
absl::StatusOr<std::string> CallProvider(const AwsRequest& request, absl::string_view source,
                                         const ChainOptions& options, absl::Duration timeout) {
  const CurlHandle curl = NewCurlHandle();
  CurlTransfer transfer(curl.get(), request.url, options.ca_file, kMaxCredentialBytes);
  transfer.Set(CURLOPT_TIMEOUT_MS, static_cast<long>(absl::ToInt64Milliseconds(timeout)));
  // Unencrypted credentials must not pass through a proxy.
  if (!absl::StartsWith(request.url, "https://")) transfer.Set(CURLOPT_PROXY, "");
  if (request.method != "GET")
    transfer.Set(CURLOPT_COPYPOSTFIELDS, std::string(request.body).c_str());
  transfer.Set(CURLOPT_CUSTOMREQUEST, request.method.c_str());
  for (const auto& [name, value] : request.headers) {
    if (!value.empty()) transfer.Append(CURLOPT_HTTPHEADER, absl::StrCat(name, ": ", value));
  }
  ASSIGN_OR_RETURN(const CurlTransfer::Result result, transfer.Run());
  if (result.code != CURLE_OK)
    return absl::UnavailableError(absl::StrCat(source, ": ", result.error));
  if (result.http_status == 200) return result.body;
  const std::string code =
      ParseXml(result.body).value_or(XmlTree()).get("ErrorResponse.Error.Code", "");
  const std::string text = absl::StrCat(source, ": HTTP ", result.http_status,
                                        code.empty() ? "" : " ", absl::CHexEscape(code));
  const bool is_transient = result.http_status >= 500 || result.http_status == 429 ||
                            code == "Throttling" || code == "IDPCommunicationError";
  return is_transient ? absl::UnavailableError(text) : CredentialError(text);
}

FoundCredentials FromEnvironment() {
  return CheckCredentials(
      {EnvironmentValue("AWS_ACCESS_KEY_ID"), EnvironmentValue("AWS_SECRET_ACCESS_KEY"),
       EnvironmentValue("AWS_SESSION_TOKEN")},
      "the environment");
}

// Runs the command without a shell, which a container may not have.
FoundCredentials FromProcess(const std::string& command) {
  wordexp_t words;
  if (wordexp(command.c_str(), &words, WRDE_NOCMD) != 0)
    return CredentialError("credential_process is not a valid command line");
  const absl::Cleanup free_words = [&] { wordfree(&words); };
  int pipe[2];
  if (words.we_wordc == 0 || pipe2(pipe, O_CLOEXEC) != 0)
    return CredentialError("cannot start credential_process");
  const absl::Cleanup close_pipe = [&] { close(pipe[0]); };
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, pipe[1], STDOUT_FILENO);
  pid_t child = 0;
  const int error =
      posix_spawnp(&child, words.we_wordv[0], &actions, nullptr, words.we_wordv, environ);
  posix_spawn_file_actions_destroy(&actions);
  close(pipe[1]);
  if (error != 0) return CredentialError("cannot start credential_process: ", std::strerror(error));

  std::string output;
  pollfd readable = {.fd = pipe[0], .events = POLLIN, .revents = 0};
  const auto timeout_ms = static_cast<int>(absl::ToInt64Milliseconds(3 * kProviderTimeout));
  ssize_t bytes = -1;
  for (char buffer[4096]; output.size() < kMaxCredentialBytes &&
                          poll(&readable, 1, timeout_ms) == 1 &&
                          (bytes = read(pipe[0], buffer, sizeof buffer)) > 0;) {
    output.append(buffer, static_cast<size_t>(bytes));
  }
  if (bytes != 0) kill(child, SIGKILL);
  if (int status = 0; waitpid(child, &status, 0) != child || status != 0)
    return CredentialError("credential_process failed or timed out");
  return CredentialsFromJson(output, "credential_process");
}

std::string ContainerUrl() {
  const std::string path = EnvironmentValue("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  return path.empty() ? EnvironmentValue("AWS_CONTAINER_CREDENTIALS_FULL_URI")
                      : "http://169.254.170.2" + path;
}

FoundCredentials FromContainer(const ChainOptions& options) {
  constexpr char kSource[] = "the container's credential endpoint";
  if (!IsAllowedContainerUrl(ContainerUrl())) {
    return CredentialError(
        kSource,
        " must use https://, or http:// with a loopback or link-local address; correct "
        "AWS_CONTAINER_CREDENTIALS_FULL_URI or AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  }
  std::string token = EnvironmentValue("AWS_CONTAINER_AUTHORIZATION_TOKEN");
  if (const std::string path = EnvironmentValue("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
      !path.empty()) {
    ASSIGN_OR_RETURN(token, ReadTokenFile(path));
  }
  ASSIGN_OR_RETURN(const std::string body,
                   CallProvider({"GET", ContainerUrl(), "", {{"authorization", token}}}, kSource,
                                options, kProviderTimeout));
  return CredentialsFromJson(body, kSource);
}

FoundCredentials FromInstanceMetadata(const ChainOptions& options) {
  constexpr char kSource[] = "the instance metadata service";
  if (absl::EqualsIgnoreCase(EnvironmentValue("AWS_EC2_METADATA_DISABLED"), "true"))
    return CredentialError(kSource, " is disabled");
  const bool is_ipv6 =
      absl::EqualsIgnoreCase(EnvironmentValue("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), "IPv6");
  const std::string endpoint =
      FirstNonempty({EnvironmentValue("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
                     is_ipv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254"});
  const auto call = [&](const char* method, const std::string& path, const AwsHeaders& headers) {
    return CallProvider(
        {method, absl::StrCat(absl::StripSuffix(endpoint, "/"), "/latest/", path), "", headers},
        kSource, options, kMetadataTimeout);
  };
  // Without a token, the requests use version 1 of the protocol.
  const auto token = call("PUT", "api/token", {{"x-aws-ec2-metadata-token-ttl-seconds", "60"}});
  const AwsHeaders headers = {{"x-aws-ec2-metadata-token", token.value_or("")}};
  const std::string roles = "meta-data/iam/security-credentials/";
  ASSIGN_OR_RETURN(const std::string role, call("GET", roles, headers));
  ASSIGN_OR_RETURN(const std::string body,
                   call("GET", roles + role.substr(0, role.find('\n')), headers));
  return CredentialsFromJson(body, kSource);
}

// Uses the role's web identity if `caller` is null.
FoundCredentials AssumeRole(AwsProfile role, const AwsCredentials* caller,
                            const ChainOptions& options) {
  const std::string action = caller != nullptr ? "AssumeRole" : "AssumeRoleWithWebIdentity";
  std::string form = "Version=2011-06-15&Action=" + action;
  const auto add = [&](const char* name, const std::string& value) {
    if (!value.empty()) absl::StrAppend(&form, "&", name, "=", UriEncode(value));
  };
  add("RoleArn", role["role_arn"]);
  add("RoleSessionName", FirstNonempty({role["role_session_name"], "synodctl"}));
  add("DurationSeconds", role["duration_seconds"]);
  add("ExternalId", role["external_id"]);
  if (caller == nullptr) {
    ASSIGN_OR_RETURN(const std::string token, ReadTokenFile(role["web_identity_token_file"]));
    add("WebIdentityToken", token);
  }
  ASSIGN_OR_RETURN(std::string endpoint, FindAwsEndpoint("sts", role));
  if (endpoint.empty()) endpoint = AmazonEndpoint("sts", options.region);
  AwsRequest request = {"POST",
                        absl::StrCat(absl::StripSuffix(endpoint, "/"), "/"),
                        form,
                        {{"content-type", "application/x-www-form-urlencoded"}}};
  if (caller != nullptr) request.headers = SignedHeaders(request, options.region, "sts", *caller);
  ASSIGN_OR_RETURN(const std::string body,
                   CallProvider(request, action, options, kProviderTimeout));
  ASSIGN_OR_RETURN(const XmlTree response, ParseXml(body));
  const XmlTree none;
  return CredentialsFromTree(
      response.get_child(action + "Response." + action + "Result.Credentials", none), action);
}

// Returns NotFound if the profile configures no source. `depth` counts the source_profile links.
FoundCredentials FromProfile(AwsProfile profile, const ChainOptions& options, int depth = 0) {
  const bool has_keys = profile.contains("aws_access_key_id");
  if (profile.contains("role_arn") && (depth == 0 || !has_keys)) {
    if (profile.contains("web_identity_token_file")) return AssumeRole(profile, nullptr, options);
    const std::string& source = profile["credential_source"];
    FoundCredentials caller = absl::NotFoundError("");
    if (source == "Environment") caller = FromEnvironment();
    if (source == "EcsContainer") caller = FromContainer(options);
    if (source == "Ec2InstanceMetadata") caller = FromInstanceMetadata(options);
    if (profile.contains("source_profile") && depth < kMaxRoleChainLength) {
      ASSIGN_OR_RETURN(AwsProfile source_profile, ReadAwsProfile(profile["source_profile"]));
      caller = FromProfile(std::move(source_profile), options, depth + 1);
    }
    if (absl::IsNotFound(caller.status()))
      return CredentialError("role_arn requires a valid source_profile or credential_source");
    return caller.ok() ? AssumeRole(profile, &*caller, options) : caller;
  }
  if (has_keys) {
    return CheckCredentials({profile["aws_access_key_id"], profile["aws_secret_access_key"],
                             profile["aws_session_token"]},
                            "the AWS profile");
  }
  if (profile.contains("credential_process")) return FromProcess(profile["credential_process"]);
  if (profile.contains("sso_session") || profile.contains("sso_start_url")) {
    return CredentialError(
        "single sign-on needs another profile with 'credential_process = aws configure "
        "export-credentials --profile NAME'");
  }
  return absl::NotFoundError("");
}

std::string SelectedProfileName() {
  return FirstNonempty({EnvironmentValue("AWS_PROFILE"), EnvironmentValue("AWS_DEFAULT_PROFILE")});
}

absl::Status CheckProfileExists(const AwsProfile& profile) {
  const std::string name = SelectedProfileName();
  if (name.empty() || !profile.empty()) return absl::OkStatus();
  return CredentialError("the profile ", name, " does not exist; correct AWS_PROFILE");
}

FoundCredentials FindCredentials(const ChainOptions& options) {
  if (!(EnvironmentValue("AWS_ACCESS_KEY_ID") + EnvironmentValue("AWS_SECRET_ACCESS_KEY")).empty())
    return FromEnvironment();
  ASSIGN_OR_RETURN(AwsProfile profile, ReadAwsProfile());
  RETURN_IF_ERROR(CheckProfileExists(profile));
  if (const std::string path = EnvironmentValue("AWS_WEB_IDENTITY_TOKEN_FILE");
      !path.empty() && !profile.contains("role_arn")) {
    profile["web_identity_token_file"] = path;
    profile["role_arn"] = EnvironmentValue("AWS_ROLE_ARN");
    profile["role_session_name"] = EnvironmentValue("AWS_ROLE_SESSION_NAME");
  }
  FoundCredentials found = FromProfile(std::move(profile), options);
  if (!absl::IsNotFound(found.status())) return found;
  if (!ContainerUrl().empty()) return FromContainer(options);
  found = FromInstanceMetadata(options);
  if (found.ok()) return found;
  return CredentialError(
      "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or configure a profile or a role (",
      found.status().message(), ")");
}

}  // namespace

std::string EnvironmentValue(const char* name) {
  return std::string(absl::StripAsciiWhitespace(absl::NullSafeStringView(std::getenv(name))));
}

std::string FirstNonempty(std::initializer_list<std::string> values) {
  for (const std::string& value : values) {
    if (!value.empty()) return value;
  }
  return "";
}

absl::StatusOr<AwsProfile> ReadAwsProfile(std::string name) {
  name = FirstNonempty({name, SelectedProfileName(), "default"});
  const std::string home = EnvironmentValue("HOME");
  const std::string config =
      FirstNonempty({EnvironmentValue("AWS_CONFIG_FILE"), home + "/.aws/config"});
  AwsProfile profile;
  if (name == "default") RETURN_IF_ERROR(ReadProfileSection(config, name, profile));
  RETURN_IF_ERROR(ReadProfileSection(config, "profile " + name, profile));
  RETURN_IF_ERROR(ReadProfileSection(
      FirstNonempty({EnvironmentValue("AWS_SHARED_CREDENTIALS_FILE"), home + "/.aws/credentials"}),
      name, profile));
  if (const auto services = profile.find("services"); services != profile.end()) {
    AwsProfile section;
    RETURN_IF_ERROR(ReadProfileSection(config, "services " + services->second, section));
    if (section.empty())
      return CredentialError(config, " has no section [services ", services->second, "]");
    for (const auto& [key, value] : section) profile["services." + key] = value;
  }
  return profile;
}

absl::StatusOr<std::string> FindAwsEndpoint(const std::string& service, AwsProfile profile) {
  const absl::Status profile_status = CheckProfileExists(profile);
  const auto is_enabled = [&](const std::string& key) {
    const std::string variable = "AWS_" + absl::AsciiStrToUpper(key);
    return absl::EqualsIgnoreCase(FirstNonempty({EnvironmentValue(variable.c_str()), profile[key]}),
                                  "true");
  };
  const std::string variable = "AWS_ENDPOINT_URL_" + absl::AsciiStrToUpper(service);
  if (!is_enabled("ignore_configured_endpoint_urls")) {
    const std::string url =
        FirstNonempty({EnvironmentValue(variable.c_str()), EnvironmentValue("AWS_ENDPOINT_URL"),
                       profile["services." + service + ".endpoint_url"], profile["endpoint_url"]});
    if (!url.empty()) return url;
  }

  // A request must not go to Amazon's usual endpoint if another one may have been intended.
  RETURN_IF_ERROR(profile_status);
  for (const char* key :
       {"use_fips_endpoint", "use_dualstack_endpoint", "use_accelerate_endpoint"}) {
    if (is_enabled(key) || is_enabled(absl::StrCat(service, ".", key)))
      return CredentialError(key, " is not supported; set ", variable, " to that endpoint");
  }
  return "";
}

std::string AmazonEndpoint(absl::string_view service, absl::string_view region) {
  return absl::StrCat("https://", service, ".", region, ".amazonaws.com",
                      absl::StartsWith(region, "cn-") ? ".cn" : "");
}

bool IsAllowedContainerUrl(const std::string& url) {
  // With any other parser, the request could go to another host than the one that was checked.
  const std::unique_ptr<CURLU, void (*)(CURLU*)> parsed(SYNOD_CURL(curl_url)(),
                                                        SYNOD_CURL(curl_url_cleanup));
  if (SYNOD_CURL(curl_url_set)(parsed.get(), CURLUPART_URL, url.c_str(), 0) != CURLUE_OK)
    return false;
  const auto part = [&](CURLUPart name) {
    char* text = nullptr;
    SYNOD_CURL(curl_url_get)(parsed.get(), name, &text, 0);
    const absl::Cleanup free_text = [&] { SYNOD_CURL(curl_free)(text); };
    return absl::AsciiStrToLower(absl::NullSafeStringView(text));
  };
  if (const std::string scheme = part(CURLUPART_SCHEME); scheme != "http") return scheme == "https";
  const std::string host = part(CURLUPART_HOST);
  if (host == "localhost" || host == "[fd00:ec2::23]") return true;  // EKS Pod Identity.
  if (in_addr v4{}; inet_pton(AF_INET, host.c_str(), &v4) == 1)
    return host.starts_with("127.") || host.starts_with("169.254.");
  in6_addr v6{};
  return host.starts_with('[') &&
         inet_pton(AF_INET6, host.substr(1, host.size() - 2).c_str(), &v6) == 1 &&
         (IN6_IS_ADDR_LOOPBACK(&v6) || IN6_IS_ADDR_LINKLOCAL(&v6));
}

std::string AwsCredentials::Redact(absl::string_view text) const {
  constexpr size_t kMinSecretBytes = 12;  // A shorter string could match a part of the message.
  std::string result(text);
  for (const std::string& secret : {access_key_id, secret_access_key, session_token}) {
    if (secret.size() >= kMinSecretBytes) absl::StrReplaceAll({{secret, "[redacted]"}}, &result);
  }
  return result;
}

absl::StatusOr<AwsCredentials> AwsCredentialChain::Get() {
  absl::MutexLock lock(&mutex_);
  if (absl::Now() < renewal_time_) return cached_;
  const FoundCredentials found = FindCredentials(options_);
  if (found.ok()) cached_ = *found;
  const absl::Time expiry = cached_.expiry.value_or(absl::InfinitePast());
  const absl::Duration lifetime = expiry - absl::Now();
  // The attempts become more frequent as the expiry approaches.
  renewal_time_ = expiry - std::clamp(lifetime / 2, absl::ZeroDuration(), kMaxRenewalMargin);
  if (found.ok() || lifetime > absl::ZeroDuration()) return cached_;
  return absl::Status(found.status().code(),
                      absl::StrCat("no S3 credentials: ", found.status().message()));
}

bool AwsCredentialChain::Invalidate() {
  absl::MutexLock lock(&mutex_);
  renewal_time_ = absl::InfinitePast();
  return cached_.expiry.has_value();
}

}  // namespace synod::archive
